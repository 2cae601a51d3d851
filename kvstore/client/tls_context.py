"""Builds an `ssl.SSLContext` from `Tls` settings."""

import ssl

from kvstore.base.certificate_files import load_key_pair
from kvstore.base.trust import client_context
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
