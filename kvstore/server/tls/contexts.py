"""Makes the TLS contexts for clients and peers from files, and anew when the files change.

Certificates, authorities and revocations change while a member runs; each connection is accepted
with the newest (`Reloading`). No session is resumed, so every client is checked anew. The names in
a certificate are checked after its chain (`verification`), before a byte is read.
"""

import datetime
import logging
import ssl
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import TYPE_CHECKING

from kvstore.base.certificate_files import identify_by_files
from kvstore.base.trust import trust
from kvstore.server.tls.verification import VerifyingContext

if TYPE_CHECKING:
    from kvstore.server.tls.revocations import Revoked

logger = logging.getLogger(__name__)

VERSIONS = {"TLS1.2": ssl.TLSVersion.TLSv1_2, "TLS1.3": ssl.TLSVersion.TLSv1_3}
_CIPHERS_1_2 = {
    "TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256": "ECDHE-ECDSA-AES128-GCM-SHA256",
    "TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384": "ECDHE-ECDSA-AES256-GCM-SHA384",
    "TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256": "ECDHE-ECDSA-CHACHA20-POLY1305",
    "TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256": "ECDHE-RSA-AES128-GCM-SHA256",
    "TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384": "ECDHE-RSA-AES256-GCM-SHA384",
    "TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256": "ECDHE-RSA-CHACHA20-POLY1305",
    "TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305": "ECDHE-ECDSA-CHACHA20-POLY1305",
    "TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305": "ECDHE-RSA-CHACHA20-POLY1305",
    "TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA": "ECDHE-ECDSA-AES128-SHA",
    "TLS_ECDHE_ECDSA_WITH_AES_256_CBC_SHA": "ECDHE-ECDSA-AES256-SHA",
    "TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA": "ECDHE-RSA-AES128-SHA",
    "TLS_ECDHE_RSA_WITH_AES_256_CBC_SHA": "ECDHE-RSA-AES256-SHA",
    "TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA256": "ECDHE-ECDSA-AES128-SHA256",
    "TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA256": "ECDHE-RSA-AES128-SHA256",
    "TLS_RSA_WITH_AES_128_CBC_SHA256": "AES128-SHA256",
    "TLS_RSA_WITH_AES_128_GCM_SHA256": "AES128-GCM-SHA256",
    "TLS_RSA_WITH_AES_256_GCM_SHA384": "AES256-GCM-SHA384",
    "TLS_RSA_WITH_AES_128_CBC_SHA": "AES128-SHA",
    "TLS_RSA_WITH_AES_256_CBC_SHA": "AES256-SHA",
}
"""Names as Go and IANA write them, and as OpenSSL does."""
_CIPHERS_1_3 = frozenset(
    ("TLS_AES_128_GCM_SHA256", "TLS_AES_256_GCM_SHA384", "TLS_CHACHA20_POLY1305_SHA256")
)
"""Always on in TLS 1.3, in Go as in OpenSSL."""
_CIPHERS_BROKEN = frozenset(
    (
        "TLS_RSA_WITH_3DES_EDE_CBC_SHA",
        "TLS_ECDHE_RSA_WITH_3DES_EDE_CBC_SHA",
        "TLS_RSA_WITH_RC4_128_SHA",
        "TLS_ECDHE_RSA_WITH_RC4_128_SHA",
        "TLS_ECDHE_ECDSA_WITH_RC4_128_SHA",
    )
)
"""Go knows them and OpenSSL is built without them: they may be listed, and are never offered."""


@dataclass(frozen=True, slots=True, kw_only=True)
class TlsFiles:
    """The files and rules of one side: clients, or peers."""

    certificate: str = ""
    key: str = ""
    trusted_ca: str = ""
    crl: str = ""
    client_certificate: str = ""
    """Shown when we dial, in place of `certificate`."""
    client_key: str = ""
    requires_certificate: bool = False
    """Clients must show a certificate of the authority; so they must if `trusted_ca` is given."""
    allowed_names: tuple[str, ...] = ()
    """Common names that may connect; empty for any."""
    allowed_hosts: tuple[str, ...] = ()
    """Alternative names that may connect; empty for any."""
    is_automatic: bool = False
    """A self-signed certificate is made where there is none, and others' are not verified."""
    skips_client_hosts: bool = False
    """A peer may connect from addresses that its certificate does not name."""

    @property
    def is_given(self) -> bool:
        """Whether there is a certificate with its key."""
        return bool(self.certificate and self.key)

    @property
    def verifies_clients(self) -> bool:
        """Whether clients must show a certificate."""
        return not self.is_automatic and (self.requires_certificate or bool(self.trusted_ca))

    @property
    def paths(self) -> tuple[str, ...]:
        """Every file that is named."""
        named = (
            self.certificate,
            self.key,
            self.trusted_ca,
            self.crl,
            self.client_certificate,
            self.client_key,
        )
        return tuple(filter(None, named))


@dataclass(frozen=True, slots=True, kw_only=True)
class TlsRules:
    """Rules for every connection."""

    cipher_suites: tuple[str, ...] = ()
    """Of TLS 1.2, in Go's names; empty for OpenSSL's own choice."""
    version_min: str = "TLS1.2"
    version_max: str = ""
    """Empty: the newest."""

    @property
    def unavailable_suites(self) -> list[str]:
        """The listed cipher suites that are never offered."""
        return [name for name in self.cipher_suites if name in _CIPHERS_BROKEN]

    def problems(self) -> list[str]:
        """Return all problems, in etcd's words."""
        found = [
            f'unexpected TLS cipher suite "{name}"'
            for name in self.cipher_suites
            if name not in {*_CIPHERS_1_2, *_CIPHERS_1_3, *_CIPHERS_BROKEN}
        ]
        if self.unavailable_suites and _CIPHERS_1_2.keys().isdisjoint(self.cipher_suites):
            found.append(
                "--cipher-suites has only 3DES and RC4 for TLS 1.2, which are not available: "
                "add a suite with AES or CHACHA20"
            )
        found += [
            f'unexpected TLS version "{text}", must be one of: TLS1.2, TLS1.3'
            for text in filter(None, (self.version_min, self.version_max))
            if text not in VERSIONS
        ]
        if not found and self.version_max and self.version_min > self.version_max:
            found.append(
                f"min version ({self.version_min}) is greater than max version ({self.version_max})"
            )
        if self.cipher_suites and self.version_min == "TLS1.3":
            found.append("cipher suites cannot be configured when only TLS1.3 is enabled")
        return found


def server_context(
    files: TlsFiles, rules: TlsRules, revoked: "Revoked | None" = None
) -> VerifyingContext:
    """Return a context for accepting connections, made of the present files.

    Raises:
        OSError, ssl.SSLError: a file cannot be read, or does not fit.
    """
    context = _listening_context(files, rules)
    context.revoked = revoked
    identify_by_files(context, files.certificate, files.key)
    if files.verifies_clients:
        trust(context, file=files.trusted_ca, purpose=ssl.Purpose.CLIENT_AUTH)
    context.set_alpn_protocols(["h2", "http/1.1"])
    return context


def client_context(
    files: TlsFiles, rules: TlsRules, revoked: "Revoked | None" = None
) -> VerifyingContext:
    """Return a context for dialling, made of the present files.

    Raises:
        OSError, ssl.SSLError: a file cannot be read, or does not fit.
    """
    context = VerifyingContext.new(ssl.PROTOCOL_TLS_CLIENT)
    context.revoked = revoked
    if files.client_certificate:
        identify_by_files(context, files.client_certificate, files.client_key)
    else:
        identify_by_files(context, files.certificate, files.key)
    if files.is_automatic:
        context.check_hostname = False
        context.verify_mode = ssl.CERT_NONE
    else:
        trust(context, file=files.trusted_ca)
    _obey(context, rules)
    return context


def own_certificate_problem(files: TlsFiles, rules: TlsRules, *, as_client: bool) -> str:
    """Return why a member with the same CAs would refuse our certificate; empty if it would not.

    The two shake hands in memory. Host names are not checked.

    Raises:
        OSError, ValueError: a file cannot be read, or does not fit.
    """
    unverifying, revoked = replace(files, is_automatic=True), revocations(files)
    server = server_context(files if as_client else unverifying, rules, revoked)
    client = client_context(unverifying if as_client else files, rules, revoked)
    client.check_hostname = False
    to_server, to_client = ssl.MemoryBIO(), ssl.MemoryBIO()
    waiting = [
        client.wrap_bio(to_client, to_server),
        server.wrap_bio(to_server, to_client, server_side=True),
    ]
    while waiting:
        side = waiting.pop(0)
        try:
            side.do_handshake()
        except ssl.SSLWantReadError:
            waiting.append(side)
        except ssl.SSLError as refusal:
            if "NO_SHARED_CIPHER" in str(refusal):
                return (
                    f"{refusal}: --cipher-suites must fit the key, and with TLS 1.2 an ECDSA "
                    "certificate needs keyUsage digitalSignature"
                )
            return str(refusal)
    return ""


def name_of(certificate: Mapping[str, object] | None) -> str:
    """Return the common name in a certificate as `ssl` describes it; empty without one.

    Of several it is the last, as in Go: the most specific one in a directory's name.
    """
    subject = () if certificate is None else certificate.get("subject", ())
    assert isinstance(subject, tuple)
    names = [value for part in subject for kind, value in part if kind == "commonName"]
    return names[-1] if names else ""


def hosts_of(certificate: Mapping[str, object] | None) -> dict[str, list[str]]:
    """Return the alternative names in a certificate by kind: `DNS` and `IP Address`."""
    hosts: dict[str, list[str]] = {}
    names = () if certificate is None else certificate.get("subjectAltName", ())
    assert isinstance(names, tuple)
    for kind, value in names:
        hosts.setdefault(kind, []).append(value)
    return hosts


def is_allowed(files: TlsFiles, certificate: Mapping[str, object] | None) -> bool:
    """Whether the names in this certificate allow its owner to connect."""
    if files.allowed_names and name_of(certificate) not in files.allowed_names:
        return False
    if not files.allowed_hosts:
        return True
    hosts = hosts_of(certificate)
    return any(
        wanted in hosts.get("IP Address", ()) or _matches(hosts.get("DNS", ()), wanted)
        for wanted in files.allowed_hosts
    )


def revocations(files: TlsFiles) -> "Revoked | None":
    """Return the serial numbers of revoked certificates, from the present list; None without one.

    Raises:
        OSError, ValueError: a file cannot be read, or does not fit.
    """
    if not files.crl:
        return None
    if not files.trusted_ca:
        raise ValueError(f"{files.crl}: a revocation list needs a file of trusted authorities")
    from kvstore.server.tls.revocations import revoked_serials  # noqa: PLC0415 - slow to load

    now = datetime.datetime.now(datetime.UTC)
    return revoked_serials(files.crl, files.trusted_ca, now=now)


class Reloading:
    """A server context that is always made of the newest files that fit together."""

    def __init__(self, files: TlsFiles, rules: TlsRules) -> None:
        """Raises as `server_context` and `revocations`: at the start the files must be right."""
        self._files = files
        self._rules = rules
        self._newest = server_context(files, rules, revocations(files))
        self._seen = _stamps(files)
        self._listening = self._new_listening()

    def context(self) -> ssl.SSLContext:
        """Return the context for the next connection."""
        # A resumed session would carry a verified name past a revocation. A context keeps the
        # sessions of TLS 1.2, and Python cannot forbid it: one that has any is not used again.
        if self._listening.session_stats()["number"]:
            self._listening = self._new_listening()
        return self._listening

    def look(self) -> None:
        """Read the files again if one has changed; if they do not fit, keep the former ones."""
        stamps = _stamps(self._files)
        if stamps == self._seen:
            return
        self._seen = stamps
        try:
            newest = server_context(self._files, self._rules, revocations(self._files))
        except (OSError, ValueError) as problem:
            logger.exception(
                "the new certificates cannot be used; the former ones stay in use",
                extra={"problem": str(problem), "file": self._files.certificate},
            )
            return
        self._newest = newest
        logger.info("uses new certificates", extra={"file": self._files.certificate})

    def dialling_context(self) -> ssl.SSLContext:
        """Return a context for dialling, made of the present files and the newest revocations."""
        return client_context(self._files, self._rules, self._newest.revoked)

    def _new_listening(self) -> ssl.SSLContext:
        """Return a context without certificates, which hands each handshake over to the newest."""
        context = _listening_context(self._files, self._rules)
        context.sni_callback = self._choose
        return context

    def _choose(self, handshake: ssl.SSLObject, _: str | None, __: ssl.SSLContext) -> None:
        handshake.context = self._newest


def _listening_context(files: TlsFiles, rules: TlsRules) -> VerifyingContext:
    """Return a context without certificates; its other settings hold after a handover, too."""
    context = VerifyingContext.new(ssl.PROTOCOL_TLS_SERVER)
    if files.verifies_clients:
        context.verify_mode = ssl.CERT_REQUIRED
        context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
    _obey(context, rules)
    context.options |= ssl.OP_NO_TICKET
    context.num_tickets = 0
    return context


def _obey(context: ssl.SSLContext, rules: TlsRules) -> None:
    context.minimum_version = VERSIONS[rules.version_min]
    if rules.version_max:
        context.maximum_version = VERSIONS[rules.version_max]
    names = [_CIPHERS_1_2[name] for name in rules.cipher_suites if name in _CIPHERS_1_2]
    if names:
        context.set_ciphers(":".join(names))


def _matches(patterns: Sequence[str], host: str) -> bool:
    """Whether a DNS name of a certificate stands for `host`; `*` for its first label."""
    _, _, rest = host.partition(".")
    return any(
        pattern.lower() in (host.lower(), f"*.{rest}".lower() if rest else host.lower())
        for pattern in patterns
    )


def _stamps(files: TlsFiles) -> tuple[tuple[int, int] | None, ...]:
    return tuple(_stamp(Path(path)) for path in files.paths)


def _stamp(path: Path) -> tuple[int, int] | None:
    try:
        status = path.stat()
    except OSError:
        return None
    return status.st_mtime_ns, status.st_ino
