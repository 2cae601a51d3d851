"""The API server's startup avoids unnecessary imports and work."""

import os
import subprocess
import sys

import pytest

pytestmark = pytest.mark.slow
LATE = {"cel", "cryptography.x509", "grpc", "h11", "jwt", "rich", "yaml"}
LOADED = """
import ssl, sys
from kvstore_kube.cli import apiserver
before = set(sys.modules)
{}
with apiserver._quick_imports():
    import kvstore_kube.apiserver.server
"""


def printed(script: str) -> str:
    ran = subprocess.run(
        [sys.executable, "-c", script], capture_output=True, text=True, check=True, timeout=60
    )
    return ran.stdout


def test_starting_loads_nothing_that_only_some_requests_need() -> None:
    script = LOADED.format("") + f"print({LATE} & set(sys.modules))"
    assert printed(script) == "set()\n"


def test_flags_are_read_before_the_server_is_loaded() -> None:
    script = LOADED.format("") + "print({'aiohttp', 'grpc'} & before)"
    assert printed(script) == "set()\n"


def test_the_system_ca_bundle_is_not_loaded_for_unused_tls_contexts() -> None:
    """Loading the bundle would add noticeably to the startup time."""
    noted = """
import gc, os
files = []
note = lambda context: files.append(os.environ.get("SSL_CERT_FILE"))
ssl.SSLContext.set_default_verify_paths = note
"""
    after = "print({*files}, gc.isenabled(), os.environ.get('SSL_CERT_FILE'))"
    as_before = os.environ.get("SSL_CERT_FILE")
    assert printed(LOADED.format(noted) + after) == f"{ {os.devnull} } True {as_before}\n"
