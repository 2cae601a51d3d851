"""Finds out for `kvstore doctor` whether the members' peer ports accept a client's certificate."""

import http.client
import ssl
from contextlib import closing
from pathlib import Path

from kvstore.cli import doctor_findings as findings
from kvstore.cli.doctor_findings import Finding, Grade
from kvstore.ctl.failure import Stop
from kvstore.ctl.session import Session
from kvstore.transport.address import PeerAddress

_TIMEOUT_S = 3.0


def of_peer_ports(session: Session, endpoint: str) -> list[Finding]:
    """Try the session's certificate at the TLS peer URLs of the members that `endpoint` lists."""
    from kvstore.client import calls

    certificate = session.settings.certificate_file
    if not certificate:
        return []
    try:
        members = session.exchange(calls.member_list(linearizable=False), endpoint).members
    except Stop as stop:
        return [Finding("peers", Grade.NOTE, f"cannot list the peer ports: {stop.message}")]
    context = session.settings.tls_context()
    # Peers may have their own CA, and nothing is sent but the certificate and a request line.
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    results = []
    for url in (url for member in members for url in member.peerURLs):
        if not url.startswith("https://"):
            continue
        try:
            is_accepted = accepts(url, context)
        except (OSError, ValueError) as problem:
            text = f"cannot reach {url} from here to check that it refuses clients: {problem}"
            results.append(Finding("peers", Grade.NOTE, text))
            continue
        results.append(
            findings.peer_port(
                url, certificate, is_accepted=is_accepted, has_hosts=_has_hosts(certificate)
            )
        )
    return results


def accepts(url: str, context: ssl.SSLContext) -> bool:
    """Whether a peer port responds to a request with the certificate in `context`.

    Raises:
        OSError, ValueError: the port cannot be reached, or stays silent.
    """
    address = PeerAddress.of(url)
    with closing(
        http.client.HTTPConnection(address.host, address.port, timeout=_TIMEOUT_S)
    ) as connection:
        connection.connect()
        try:
            # A completed handshake proves nothing: names are checked after it.
            connection.sock = context.wrap_socket(connection.sock, server_hostname=address.host)
            connection.request("GET", "/version")
            connection.getresponse().close()
        except (ssl.SSLError, ConnectionError, http.client.HTTPException):
            return False
    return True


def _has_hosts(certificate: str) -> bool:
    """Whether a certificate lists hosts, as a member's does."""
    from cryptography import x509

    from kvstore.base.certificate_files import pem_blocks
    from kvstore.server.tls.certificates import names_in

    leaf = pem_blocks(Path(certificate).read_bytes(), certificate, kind=b"CERTIFICATE")[0]
    return bool(names_in(x509.load_pem_x509_certificate(leaf)).hosts)
