"""Runs the real kube-controller-manager and kube-scheduler against an API server."""

import contextlib
import subprocess
from collections.abc import Iterator, Sequence
from pathlib import Path

from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import rsa

STOP_TIMEOUT_S = 30.0


@contextlib.contextmanager
def running(log: Path, command: Sequence[str]) -> Iterator[None]:
    """Run a process for the duration of the block, with its output in `log`."""
    with log.open("wb") as output:
        process = subprocess.Popen(
            command, stdin=subprocess.DEVNULL, stdout=output, stderr=subprocess.STDOUT
        )
        try:
            yield
        finally:
            process.terminate()
            process.wait(timeout=STOP_TIMEOUT_S)


def write_kubeconfig(directory: Path, url: str) -> Path:
    """Write a kubeconfig for a server that needs no credentials."""
    file = directory / "kubeconfig"
    file.write_text(
        "apiVersion: v1\nkind: Config\ncurrent-context: c\n"
        f"clusters: [{{name: c, cluster: {{server: '{url}'}}}}]\n"
        "contexts: [{name: c, context: {cluster: c, user: u}}]\nusers: [{name: u, user: {}}]\n"
    )
    return file


@contextlib.contextmanager
def real_control_plane(
    binaries: Path, directory: Path, config: Path, *flags: str
) -> Iterator[None]:
    """Run both with a kubeconfig and `flags`."""
    key = rsa.generate_private_key(public_exponent=65537, key_size=2048)
    (directory / "sa.key").write_bytes(
        key.private_bytes(
            serialization.Encoding.PEM,
            serialization.PrivateFormat.TraditionalOpenSSL,
            serialization.NoEncryption(),
        )
    )
    common = (
        f"--kubeconfig={config}",
        "--kube-api-content-type=application/json",
        "--authentication-kubeconfig=",
        "--authorization-kubeconfig=",
        "--bind-address=127.0.0.1",
        "--secure-port=0",
        *flags,
    )
    controllers = (
        str(binaries / "kube-controller-manager"),
        *common,
        f"--service-account-private-key-file={directory / 'sa.key'}",
        "--use-service-account-credentials=false",
        f"--flex-volume-plugin-dir={directory / 'flex'}",
    )
    scheduler = (str(binaries / "kube-scheduler"), *common)
    with (
        running(directory / "kube-controller-manager.log", controllers),
        running(directory / "kube-scheduler.log", scheduler),
    ):
        yield
