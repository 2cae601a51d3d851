"""Builds an `ssl.SSLContext` from `Tls` settings, and again when their files are renewed."""

import ssl
from collections.abc import Callable

from kvstore.base.certificate_files import load_key_pair
from kvstore.base.trust import client_context
from kvstore.client.compatibility import log_warning
from kvstore.client.endpoints import Tls


def tls_context(tls: Tls) -> ssl.SSLContext:
    """Return a client context that negotiates HTTP/2 through ALPN.

    Raises:
        ssl.SSLError: a certificate or key is invalid, or they do not match.
    """
    if tls.verifies:
        context = client_context(pem=tls.ca)
    else:
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.check_hostname = False
        context.verify_mode = ssl.CERT_NONE
    context.set_alpn_protocols(["h2"])
    if tls.certificate and tls.key:
        sources = ("the certificate", "its key")
        load_key_pair(context, certificate=tls.certificate, key=tls.key, sources=sources)
    return context


class CurrentTls:
    """The settings for the next connection, which follow the files of `Tls.from_files`.

    A renewal replaces one file at a time. Until they are valid together, the last ones stay.
    """

    def __init__(self, tls: Tls, build: Callable[[Tls], ssl.SSLContext] = tls_context) -> None:
        self._build = build
        self._valid = self._latest = tls
        self._context: tuple[Tls, ssl.SSLContext] | None = None

    def settings(self) -> Tls:
        """Read the files, and return the newest valid settings."""
        latest = self._latest.reread()
        if latest != self._latest:
            self._latest = latest
            try:
                self._context = latest, self._build(latest)
            except OSError as problem:
                log_warning(f"the TLS files have changed, keeping the previous ones: {problem}")
            else:
                self._valid = latest
        return self._valid

    def context(self) -> ssl.SSLContext:
        """Return the context for `settings`.

        Raises:
            ssl.SSLError: the settings have never been valid.
        """
        tls, known = self.settings(), self._context
        if known is None or known[0] != tls:
            known = self._context = tls, self._build(tls)
        return known[1]
