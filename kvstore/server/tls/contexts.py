"""Builds the TLS contexts for clients and peers, and reloads them when their files change.

Certificates, CAs and CRLs can be rotated while a member runs: each new connection uses the latest
ones (`ContextReloader`). Session resumption is disabled, so every connection is verified in full.
Names are checked after the chain (see `verification`), before any application data is read.
"""

import datetime
import logging
import ssl
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import TYPE_CHECKING

from kvstore.base.certificate_files import load_key_pair_files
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
"""Maps the cipher suite names of Go and IANA to OpenSSL's."""
_CIPHERS_1_3 = frozenset(
    ("TLS_AES_128_GCM_SHA256", "TLS_AES_256_GCM_SHA384", "TLS_CHACHA20_POLY1305_SHA256")
)
"""Always enabled in TLS 1.3, in both Go and OpenSSL."""
_CIPHERS_BROKEN = frozenset(
    (
        "TLS_RSA_WITH_3DES_EDE_CBC_SHA",
        "TLS_ECDHE_RSA_WITH_3DES_EDE_CBC_SHA",
        "TLS_RSA_WITH_RC4_128_SHA",
        "TLS_ECDHE_RSA_WITH_RC4_128_SHA",
        "TLS_ECDHE_ECDSA_WITH_RC4_128_SHA",
    )
)
"""Known to Go but absent from OpenSSL builds: accepted in the flag, but never offered."""


@dataclass(frozen=True, slots=True, kw_only=True)
class TlsFiles:
    """The certificate files and verification settings of either the client or the peer port."""

    certificate: str = ""
    key: str = ""
    trusted_ca: str = ""
    crl: str = ""
    client_certificate: str = ""
    """Presented on outgoing connections instead of `certificate`."""
    client_key: str = ""
    requires_certificate: bool = False
    """Whether clients must present a trusted certificate; `trusted_ca` implies this."""
    allowed_names: tuple[str, ...] = ()
    """The common names that may connect; empty allows all."""
    allowed_hosts: tuple[str, ...] = ()
    """The subject alternative names that may connect; empty allows all."""
    is_automatic: bool = False
    """Auto TLS: generate a self-signed certificate, and do not verify the other side's."""
    skips_client_hosts: bool = False
    """Whether a peer may connect from an address that its certificate does not list."""

    @property
    def is_given(self) -> bool:
        """Whether both a certificate and its key are configured."""
        return bool(self.certificate and self.key)

    @property
    def verifies_clients(self) -> bool:
        """Whether clients must present a certificate."""
        return not self.is_automatic and (self.requires_certificate or bool(self.trusted_ca))

    @property
    def paths(self) -> tuple[str, ...]:
        """The paths of all configured files."""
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
    """The protocol versions and cipher suites of all TLS connections."""

    cipher_suites: tuple[str, ...] = ()
    """TLS 1.2 cipher suites by their Go names; empty for OpenSSL's defaults."""
    version_min: str = "TLS1.2"
    version_max: str = ""
    """Empty for the highest supported version."""

    @property
    def unavailable_suites(self) -> list[str]:
        """The listed cipher suites that are never offered."""
        return [name for name in self.cipher_suites if name in _CIPHERS_BROKEN]

    def problems(self) -> list[str]:
        """Return all problems, with etcd's messages."""
        problems = [
            f'unexpected TLS cipher suite "{name}"'
            for name in self.cipher_suites
            if name not in {*_CIPHERS_1_2, *_CIPHERS_1_3, *_CIPHERS_BROKEN}
        ]
        if self.unavailable_suites and _CIPHERS_1_2.keys().isdisjoint(self.cipher_suites):
            problems.append(
                "--cipher-suites has only 3DES and RC4 for TLS 1.2, which are not available: "
                "add a suite with AES or CHACHA20"
            )
        problems += [
            f'unexpected TLS version "{text}", must be one of: TLS1.2, TLS1.3'
            for text in filter(None, (self.version_min, self.version_max))
            if text not in VERSIONS
        ]
        if not problems and self.version_max and self.version_min > self.version_max:
            problems.append(
                f"min version ({self.version_min}) is greater than max version ({self.version_max})"
            )
        if self.cipher_suites and self.version_min == "TLS1.3":
            problems.append("cipher suites cannot be configured when only TLS1.3 is enabled")
        return problems


def server_context(
    files: TlsFiles, rules: TlsRules, revoked: "Revoked | None" = None
) -> VerifyingContext:
    """Build a context for accepting connections from the current files.

    Raises:
        OSError, ssl.SSLError: a file is unreadable or invalid.
    """
    context = _listening_context(files, rules)
    context.revoked = revoked
    load_key_pair_files(context, files.certificate, files.key)
    if files.verifies_clients:
        trust(context, file=files.trusted_ca, purpose=ssl.Purpose.CLIENT_AUTH)
    context.set_alpn_protocols(["h2", "http/1.1"])
    return context


def client_context(
    files: TlsFiles, rules: TlsRules, revoked: "Revoked | None" = None
) -> VerifyingContext:
    """Build a context for outgoing connections from the current files.

    Raises:
        OSError, ssl.SSLError: a file is unreadable or invalid.
    """
    context = VerifyingContext.new(ssl.PROTOCOL_TLS_CLIENT)
    context.revoked = revoked
    if files.client_certificate:
        load_key_pair_files(context, files.client_certificate, files.client_key)
    else:
        load_key_pair_files(context, files.certificate, files.key)
    if files.is_automatic:
        context.check_hostname = False
        context.verify_mode = ssl.CERT_NONE
    else:
        trust(context, file=files.trusted_ca)
    _apply_rules(context, rules)
    return context


def own_certificate_problem(files: TlsFiles, rules: TlsRules, *, as_client: bool) -> str:
    """Return why a member with the same CAs would reject our certificate, or "" if it would not.

    This runs a handshake in memory. Host names are not checked.

    Raises:
        OSError, ValueError: a file is unreadable or invalid.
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
                    f"{refusal}: --cipher-suites must suit the key, and with TLS 1.2 an ECDSA "
                    "certificate needs keyUsage digitalSignature"
                )
            return str(refusal)
    return ""


def name_of(certificate: Mapping[str, object] | None) -> str:
    """Return the common name of a certificate from `getpeercert`, or "" if it has none.

    If there are several, the last and most specific one counts, as in Go.
    """
    subject = () if certificate is None else certificate.get("subject", ())
    assert isinstance(subject, tuple)
    names = [value for part in subject for kind, value in part if kind == "commonName"]
    return names[-1] if names else ""


def hosts_of(certificate: Mapping[str, object] | None) -> dict[str, list[str]]:
    """Return the subject alternative names of a certificate by type: `DNS` and `IP Address`."""
    hosts: dict[str, list[str]] = {}
    names = () if certificate is None else certificate.get("subjectAltName", ())
    assert isinstance(names, tuple)
    for kind, value in names:
        hosts.setdefault(kind, []).append(value)
    return hosts


def is_allowed(files: TlsFiles, certificate: Mapping[str, object] | None) -> bool:
    """Whether the certificate satisfies the allowed common names and host names."""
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
    """Load the revoked serial numbers from the current CRL file; None if none is configured.

    Raises:
        OSError, ValueError: a file is unreadable or invalid.
    """
    if not files.crl:
        return None
    if not files.trusted_ca:
        raise ValueError(f"{files.crl}: a revocation list requires a trusted CA file")
    from kvstore.server.tls.revocations import revoked_serials  # noqa: PLC0415  # slow to import

    now = datetime.datetime.now(datetime.UTC)
    return revoked_serials(files.crl, files.trusted_ca, now=now)


class ContextReloader:
    """Provides TLS contexts built from the latest valid set of certificate files."""

    def __init__(self, files: TlsFiles, rules: TlsRules) -> None:
        """Load the files, which must be valid; raises as `server_context` and `revocations` do."""
        self._files = files
        self._rules = rules
        self._seen = _stamps(files)  # first, so that a change during the loading is noticed
        self._newest = server_context(files, rules, revocations(files))
        self._listening = self._new_listening()

    @property
    def revoked(self) -> "Revoked | None":
        """The latest CRL; None if none is configured."""
        return self._newest.revoked

    def context(self) -> ssl.SSLContext:
        """Return the context for the next connection."""
        # A resumed session would bypass revocation checks. Python cannot disable the TLS 1.2
        # session cache, so a context that has cached a session is replaced.
        if self._listening.session_stats()["number"]:
            self._listening = self._new_listening()
        return self._listening

    def reload(self) -> None:
        """Reload the files if one has changed; if they are invalid, keep the previous ones.

        New entries of a valid CRL take effect even then.
        """
        stamps = _stamps(self._files)
        if stamps == self._seen:
            return
        self._seen = stamps
        try:
            revoked = revocations(self._files)
            if revoked is not None and self.revoked is not None:
                # The previous context serves the handshakes in progress, and stays if the next
                # step fails. It may trust CAs that the new CRL no longer covers.
                self._newest.revoked = self.revoked.joined(revoked)
            newest = server_context(self._files, self._rules, revoked)
        except (OSError, ValueError) as problem:
            logger.exception(
                "failed to reload certificates; keeping the previous ones",
                extra={"problem": str(problem), "file": self._files.certificate},
            )
            return
        self._newest = newest
        counts = {} if revoked is None else {"revoked": len(revoked)}
        logger.info("reloaded certificates", extra={"file": self._files.certificate, **counts})

    def dialing_context(self) -> ssl.SSLContext:
        """Return a context for outgoing connections, from the current files and the latest CRL."""
        return client_context(self._files, self._rules, self.revoked)

    def _new_listening(self) -> ssl.SSLContext:
        """Return a context without certificates that switches each handshake to the latest one."""
        context = _listening_context(self._files, self._rules)
        context.sni_callback = self._choose
        return context

    def _choose(self, handshake: ssl.SSLObject, _: str | None, __: ssl.SSLContext) -> None:
        handshake.context = self._newest


def _listening_context(files: TlsFiles, rules: TlsRules) -> VerifyingContext:
    """Return a context without certificates; its other settings survive an SNI context switch."""
    context = VerifyingContext.new(ssl.PROTOCOL_TLS_SERVER)
    if files.verifies_clients:
        context.verify_mode = ssl.CERT_REQUIRED
        context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
    _apply_rules(context, rules)
    context.options |= ssl.OP_NO_TICKET
    context.num_tickets = 0
    return context


def _apply_rules(context: ssl.SSLContext, rules: TlsRules) -> None:
    context.minimum_version = VERSIONS[rules.version_min]
    if rules.version_max:
        context.maximum_version = VERSIONS[rules.version_max]
    names = [_CIPHERS_1_2[name] for name in rules.cipher_suites if name in _CIPHERS_1_2]
    if names:
        context.set_ciphers(":".join(names))


def _matches(patterns: Sequence[str], host: str) -> bool:
    """Whether one of a certificate's DNS names matches `host`; `*` matches the first label."""
    _, _, rest = host.partition(".")
    return any(
        pattern.lower() in (host.lower(), f"*.{rest}".lower() if rest else host.lower())
        for pattern in patterns
    )


def _stamps(files: TlsFiles) -> tuple[tuple[int, int, int] | None, ...]:
    return tuple(_stamp(Path(path)) for path in files.paths)


def _stamp(path: Path) -> tuple[int, int, int] | None:
    try:
        status = path.stat()
    except OSError:
        return None
    # The change time covers a file that was unreadable until a chmod or chown.
    return status.st_mtime_ns, status.st_ctime_ns, status.st_ino
