"""Two OpenSSL features that Python's `ssl` does not expose, called through ctypes.

Only public functions of the library that `ssl` has already loaded are used, and no struct is read.
Some Python builds hide these symbols; `new_context` then reports that it changed nothing, and
OpenSSL's stricter rules apply.
"""

import _ssl
import ctypes
import ssl
import threading
from functools import cache, lru_cache
from typing import TypeVar

SERVER_AUTH, CLIENT_AUTH, SERVER_GATED_CRYPTO, ANY_USAGE = 0x1, 0x2, 0x10, 0x100
"""Bits of `extended_key_usage`: the XKU_* constants of x509v3.h."""
_X509_PURPOSE_ANY = 7
_CRYPTO_EX_INDEX_SSL_CTX = 1
_OPENSSL_VERSION = 0
_CERTIFICATES_CACHED = 256

_POINTER, _INT, _LONG = ctypes.c_void_p, ctypes.c_int, ctypes.c_long
_SIGNATURES = {
    "CRYPTO_get_ex_new_index": (_INT, [_INT, _LONG, _POINTER, _POINTER, _POINTER, _POINTER]),
    "OpenSSL_version": (ctypes.c_char_p, [_INT]),
    "SSL_CTX_set_purpose": (_INT, [_POINTER, _INT]),
    "d2i_X509": (_POINTER, [_POINTER, ctypes.POINTER(ctypes.c_char_p), _LONG]),
    "X509_get_extended_key_usage": (ctypes.c_uint32, [_POINTER]),
    "X509_free": (None, [_POINTER]),
}

Context = TypeVar("Context", bound=ssl.SSLContext)

_newest = threading.local()
"""`address`: the SSL_CTX that this thread created last."""


def _record_address(address: int, *_: object) -> None:
    _newest.address = address


_on_new_context = ctypes.CFUNCTYPE(None, _POINTER, _POINTER, _POINTER, _INT, _LONG, _POINTER)(
    _record_address
)
"""OpenSSL calls this for the lifetime of the process, so it must outlive this module."""


@cache
def _library() -> ctypes.CDLL | None:
    if not ssl.OPENSSL_VERSION.startswith("OpenSSL "):  # its forks have other constants
        return None
    try:
        # Symbols are looked up in the module and in the libraries that it is linked to.
        library = ctypes.CDLL(getattr(_ssl, "__file__", None))
        for name, (result, arguments) in _SIGNATURES.items():
            function = getattr(library, name)
            function.restype, function.argtypes = result, arguments
        keep_alive = ctypes.pythonapi.Py_IncRef
    except (OSError, AttributeError):
        return None
    # If `ssl` is linked statically and hides its OpenSSL, the lookup may find a different one.
    if library.OpenSSL_version(_OPENSSL_VERSION) != ssl.OPENSSL_VERSION.encode():
        return None
    keep_alive(ctypes.py_object(_on_new_context))
    # `ssl` does not expose a context's address, but this callback receives that of each new one.
    library.CRYPTO_get_ex_new_index(_CRYPTO_EX_INDEX_SSL_CTX, 0, None, _on_new_context, None, None)
    return library


def new_context(kind: type[Context], protocol: ssl._SSLMethod) -> tuple[Context, bool]:
    """Return a new context, and whether OpenSSL's certificate purpose check is disabled in it.

    If so, the caller must check `extended_key_usage` along each chain. Signatures, validity, key
    sizes, names and CA constraints are still verified.
    """
    library = _library()
    _newest.address = None
    context = kind(protocol)
    if library is None or _newest.address is None:
        return context, False
    return context, library.SSL_CTX_set_purpose(_newest.address, _X509_PURPOSE_ANY) == 1


@lru_cache(maxsize=_CERTIFICATES_CACHED)  # parsing costs as much as the rest of a handshake
def extended_key_usage(der: bytes) -> int:
    """Return a certificate's extended key usages: all without the extension, none if invalid."""
    library = _library()
    assert library is not None
    certificate = library.d2i_X509(None, ctypes.byref(ctypes.c_char_p(der)), len(der))
    if not certificate:
        return 0
    try:
        return int(library.X509_get_extended_key_usage(certificate))
    finally:
        library.X509_free(certificate)
