"""Runs a real kube-apiserver, built by `tools/build_kubernetes.sh`, on any store."""

import contextlib
import http.client
import ssl
import subprocess
import time
from collections.abc import Iterator, Sequence
from functools import cache
from pathlib import Path

from kvstore_kube.launcher import pki
from tests.support.ports import free_base_port

READY_S = 240.0
TOKEN = "secret"


@contextlib.contextmanager
def real_api_server(  # noqa: PLR0913  # keyword options
    program: Path,
    store_flags: Sequence[str],
    directory: Path,
    *flags: str,
    port: int = 0,
    host: str = "127.0.0.1",
    ready_path: str = "/readyz",
) -> Iterator[int]:
    """Run kube-apiserver on the store in `store_flags`, and yield its port.

    It uses a self-signed certificate, and accepts `TOKEN` as an admin's. `flags` override the
    defaults.
    """
    directory.mkdir(exist_ok=True)
    account = directory / "account.key"
    account.write_bytes(pki.signing_key())
    tokens = directory / "tokens.csv"
    tokens.write_text(f"{TOKEN},admin,1,system:masters\n")
    port = port or free_base_port(1)
    command = [
        str(program),
        *store_flags,
        "--service-account-issuer=https://kubernetes.default.svc",
        f"--service-account-key-file={account}",
        f"--service-account-signing-key-file={account}",
        "--service-cluster-ip-range=10.0.0.0/24",
        f"--cert-dir={directory}",
        f"--token-auth-file={tokens}",
        "--authorization-mode=RBAC",
        "--endpoint-reconciler-type=none",
        "--advertise-address=10.1.1.1",
        f"--bind-address={host}",
        f"--secure-port={port}",
        *flags,
    ]
    log = directory / "kube-apiserver.log"
    with log.open("wb") as output:
        process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=output, stderr=output)
    try:
        _wait_until_ready(f"{host}:{port}", ready_path, process, log)
        yield port
    finally:
        process.terminate()
        process.wait(timeout=90)


@cache
def unverified() -> ssl.SSLContext:
    """Return a TLS context that skips verification; shared, because it is slow to create."""
    context = ssl.create_default_context()
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    return context


def _wait_until_ready(
    address: str, path: str, process: "subprocess.Popen[bytes]", log: Path
) -> None:
    deadline = time.monotonic() + READY_S
    while time.monotonic() < deadline and process.poll() is None:
        connection = http.client.HTTPSConnection(address, context=unverified())
        with contextlib.closing(connection), contextlib.suppress(OSError):
            connection.request("GET", path, headers={"Authorization": f"Bearer {TOKEN}"})
            if connection.getresponse().status == http.client.OK:
                return
        time.sleep(0.05)
    raise AssertionError(log.read_text(errors="replace")[-4000:])
