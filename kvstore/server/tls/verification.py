"""Verifies the remote certificate chain as etcd does, as part of the handshake.

OpenSSL verifies the chain. By default it also requires a key usage and a Netscape certificate type
that Go ignores, and rejects the extended key usage "any", so certificates that work with etcd would
fail. Where this Python allows it (see `openssl`), Go's purpose check replaces OpenSSL's. Revocation
is checked at the same point. A connection that fails either check never completes its handshake.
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
        if context.revoked:
            # The verified chain includes CAs that were not sent, but ends at a trust anchor.
            for certificate in (*chain, *native.get_unverified_chain()):
                info, der = certificate.get_info(), certificate.public_bytes(_ssl.ENCODING_DER)
                serial = int(info["serialNumber"], 16)
                if serial in context.revoked and (
                    certificate == chain[0] or context.revoked.includes_ca(der)
                ):
                    return f"{_described(info)} is revoked"
        return ""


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


def _described(certificate: Mapping[str, Any]) -> str:
    subject = ", ".join(value for part in certificate["subject"] for _, value in part)
    return f"the certificate of {subject} (serial {certificate['serialNumber']})"
