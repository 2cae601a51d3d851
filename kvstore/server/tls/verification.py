"""Verifies the remote certificate chain as etcd does, as part of the handshake.

OpenSSL verifies the chain. By default it also requires a key usage and a Netscape certificate type
that Go ignores, and rejects the extended key usage "any", so certificates that work with etcd would
fail. Where this Python allows it (see `openssl`), Go's purpose check replaces OpenSSL's. Revocation
is checked at the same point. A connection that fails either check never completes its handshake.
`revocation_of` checks an open connection against a newer CRL.
"""

import _ssl
import ssl
from collections.abc import Mapping
from typing import TYPE_CHECKING, Any, NoReturn

from kvstore.server.tls import openssl

if TYPE_CHECKING:
    from kvstore.server.tls.revocations import Revoked

_INVALID_PURPOSE = 26
_SIGNATURE_FAILURE = (
    "if two trusted CAs have the same name, the certificate needs an authorityKeyIdentifier and "
    "the CAs need a subjectKeyIdentifier"
)
_KEY_SIZE = "RSA keys need at least 2048 bits"
_ADVICE = {
    7: _SIGNATURE_FAILURE,
    18: "a certificate with the same subject as its CA counts as self-signed: change the subject",
    66: _KEY_SIZE,
    67: _KEY_SIZE,
    68: "sign it with SHA-256 or better",
}
"""Advice on how to fix a certificate, by OpenSSL verification error (X509_V_ERR_*)."""
_PURPOSE_ADVICE = "where a certificate has these extensions, this Python's OpenSSL requires "
_CLIENT_PURPOSE = "keyUsage digitalSignature, extendedKeyUsage clientAuth and nsCertType client"
_SERVER_PURPOSE = (
    "keyUsage digitalSignature or keyEncipherment, extendedKeyUsage serverAuth "
    "and nsCertType server"
)


class _Connection(ssl.SSLObject):
    _serials: frozenset[int] = frozenset()
    """Those of the remote chain, if there is a CRL. Parsing the chains of thousands of connections
    again for each new CRL would stall the event loop."""
    _accepted_by: "Revoked | None" = None
    """The latest CRL that lists one of `_serials`, but for another issuer's certificate."""

    def do_handshake(self) -> None:
        try:
            super().do_handshake()
        except ssl.SSLCertVerificationError as failure:
            if advice := self._advice(failure.verify_code):
                failure.strerror = f"{failure.strerror}: {advice}"
            raise
        context = self.context
        assert isinstance(context, VerifyingContext)
        if context.verify_mode is not ssl.CERT_NONE and (why := self._refusal(context)):
            raise ssl.SSLCertVerificationError(ssl.SSL_ERROR_SSL, why)

    def _advice(self, code: int) -> str:
        if code == _INVALID_PURPOSE:
            return _PURPOSE_ADVICE + (_CLIENT_PURPOSE if self.server_side else _SERVER_PURPOSE)
        return _ADVICE.get(code, "")

    def _refusal(self, context: "VerifyingContext") -> str:
        # These methods are public only from Python 3.13 on.
        native: Any = self._sslobj  # type: ignore[attr-defined]
        chain = native.get_verified_chain()
        if not chain:
            return "a resumed session presents no certificate"
        if context.checks_usage:
            name, wanted = "clientAuth", openssl.CLIENT_AUTH
            if not self.server_side:
                name, wanted = "serverAuth", openssl.SERVER_AUTH | openssl.SERVER_GATED_CRYPTO
            for certificate in chain:
                usage = openssl.extended_key_usage(certificate.public_bytes(_ssl.ENCODING_DER))
                if not usage & (wanted | openssl.ANY_USAGE):
                    return f"{_described(certificate.get_info())} lacks extendedKeyUsage {name}"
        if context.revoked is None:
            return ""
        self._serials = frozenset(_serial(certificate) for certificate in self._certificates())
        return self.revocation(context.revoked)

    def revocation(self, revoked: "Revoked") -> str:
        """Return which certificate of the remote chain is revoked, or "" if none is."""
        if revoked is self._accepted_by or revoked.isdisjoint(self._serials):
            return ""
        certificates = self._certificates()
        for certificate in certificates:
            if _serial(certificate) in revoked and (
                certificate == certificates[0]
                or revoked.includes_ca(certificate.public_bytes(_ssl.ENCODING_DER))
            ):
                return f"{_described(certificate.get_info())} is revoked"
        self._accepted_by = revoked
        return ""

    def _certificates(self) -> list[Any]:
        """Return the remote certificates, the leaf first."""
        native: Any = self._sslobj  # type: ignore[attr-defined]
        # The verified chain includes CAs that were not sent, but ends at a trust anchor.
        chain = native.get_verified_chain()
        return [*chain, *(sent for sent in native.get_unverified_chain() if sent not in chain)]


class VerifyingContext(ssl.SSLContext):
    """A context for asyncio whose handshakes include the checks of this module."""

    sslobject_class = _Connection
    checks_usage = False
    """Whether this module checks the extended key usage, instead of OpenSSL's purpose check."""
    revoked: "Revoked | None" = None

    @classmethod
    def new(cls, protocol: ssl._SSLMethod) -> "VerifyingContext":
        """Return a context for a client or a server."""
        context, is_purpose_off = openssl.new_context(cls, protocol)
        context.checks_usage = is_purpose_off
        context.options |= ssl.OP_NO_RENEGOTIATION  # it could bring an unchecked chain
        return context

    def wrap_socket(self, *_: object, **__: object) -> NoReturn:
        """Raise TypeError: the handshake of a blocking socket would bypass the checks."""
        raise TypeError("this context is for asyncio and wrap_bio only")


def revocation_of(connection: ssl.SSLObject, revoked: "Revoked") -> str:
    """Return which remote certificate of an open connection is revoked, or "" if none is."""
    assert isinstance(connection, _Connection)
    return connection.revocation(revoked)


def _serial(certificate: Any) -> int:  # `_ssl.Certificate` has no public name
    return int(certificate.get_info()["serialNumber"], 16)


def _described(certificate: Mapping[str, Any]) -> str:
    subject = ", ".join(value for part in certificate["subject"] for _, value in part)
    return f"the certificate of {subject} (serial {certificate['serialNumber']})"
