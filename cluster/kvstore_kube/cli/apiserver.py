"""`kvstore kube apiserver`: one API server, in the foreground."""

import asyncio
import gc
import os
import signal
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from importlib import import_module
from pathlib import Path
from typing import Any

import click
import uvloop

from kvstore_kube.apiserver.config import Config
from kvstore_kube.apiserver.config_files import InvalidFile
from kvstore_kube.apiserver.storage.codec import Unreadable
from kvstore_kube.cli import addition_options, release_options, server_options
from kvstore_kube.cli.logs import log_to_standard_error
from kvstore_kube.cli.path_types import FILE
from kvstore_kube.kube_api.release import ReleaseError
from kvstore_kube.launcher.additions import Additions, running

_CA_BUNDLE_VARIABLE = "SSL_CERT_FILE"
_YOUNG_OBJECTS = 100_000
_GENERATIONS_RATIO = 50


@click.command(epilog="Example: `kvstore kube apiserver --endpoints 127.0.0.1:2379 --insecure`")
@click.option(
    "--endpoints",
    default="127.0.0.1:2379",
    show_default=True,
    help="Comma-separated kvstore or etcd endpoints.",
)
@click.option("--host", default="127.0.0.1", show_default=True, help="Address to listen on.")
@click.option(
    "--advertise-address",
    default="",
    help="IP address at which pods reach this server. Default: --host.",
)
@click.option(
    "--port", default=6443, show_default=True, help="Port to listen on; 0 picks a free port."
)
@click.option("--tls-cert-file", type=FILE, help="Server certificate for HTTPS.")
@click.option(
    "--service-account-key-file", type=FILE, help="Private key that signs service account tokens."
)
@click.option(
    "--service-cluster-ip-range",
    default="10.96.0.0/12",
    show_default=True,
    help="IPv4 CIDR from which services get their cluster IPs.",
)
@click.option(
    "--insecure",
    is_flag=True,
    help="Disable authentication and authorization, and allow serving without TLS.",
)
@click.option(
    "--authorization-mode",
    type=click.Choice(["RBAC", "Node,RBAC"]),
    default="RBAC",
    show_default=True,
    help="With Node, a kubelet may read only what its own pods need.",
)
@click.option(
    "--resource-metrics",
    is_flag=True,
    help="Serve metrics.k8s.io from the kubelets, unless an APIService provides it.",
)
@server_options.options
@release_options.options(accepts_former=False)
@addition_options.options(reads_environment=False)
def apiserver(**flags: Any) -> None:
    """Run the Kubernetes API server until SIGINT or SIGTERM.

    Prints `ready: URL` once it accepts requests.
    """
    config = Config(
        host=flags["host"],
        advertised_host=flags["advertise_address"],
        port=flags["port"],
        endpoints=flags["endpoints"],
        root=f"{flags['etcd_prefix'].rstrip('/')}/",
        tls=server_options.serving_files(flags),
        service_account_key=flags["service_account_key_file"],
        is_open=flags["insecure"],
        serves_resource_metrics=flags["resource_metrics"],
        authorizes_nodes="Node" in flags["authorization_mode"],
        **server_options.settings(flags),
    )
    serve(config, addition_options.additions(flags))


def serve(config: Config, additions: Additions | None = None) -> None:
    """Serve until SIGINT or SIGTERM.

    Raises:
        click.UsageError: the configuration or one of its keys is invalid.
        click.ClickException: the port is in use, a file is malformed or cannot be read, the release
            cannot be served, the store cannot be read, or the key of a stored object is missing.
    """
    if problems := [*config.problems(), *_unusable_keys(config)]:
        raise click.UsageError("\n".join(problems))
    log_to_standard_error()
    problem = ""
    try:
        with asyncio.Runner(loop_factory=uvloop.new_event_loop) as runner:
            runner.run(_serve(config, additions or Additions()))
    except* (OSError, ReleaseError, InvalidFile, Unreadable) as group:
        problem = "\n".join(map(str, _single(group)))
    if problem:  # `except*` would wrap an exception raised inside it in a group
        raise click.ClickException(problem)


def _single(group: BaseExceptionGroup[Exception]) -> Iterator[Exception]:
    for error in group.exceptions:
        if isinstance(error, BaseExceptionGroup):
            yield from _single(error)
        else:
            yield error


def _unusable_keys(config: Config) -> Iterator[str]:
    from kvstore_kube.apiserver.serviceaccount.keys import private_key, verification_keys

    readers: list[tuple[Path, Callable[[bytes], object]]] = [
        (path, verification_keys) for path in config.verification_key_files
    ]
    if config.service_account_key is not None:
        readers.append((config.service_account_key, private_key))
    for path, read in readers:
        try:
            read(path.read_bytes())
        except (OSError, ValueError, TypeError) as error:  # TypeError: the key is encrypted
            yield f"{path}: {error}"


async def _serve(config: Config, additions: Additions) -> None:
    with _quick_imports():
        from kvstore_kube.apiserver.server import ApiServer
        from kvstore_kube.apiserver.storage.store import RpcError
        from kvstore_kube.kube_api.decoding import RECURSION_LIMIT

        if additions.collects_garbage or additions.idle_nodes is not None:
            import_module("kvstore_kube.launcher.built_in")  # now, while the store still starts
    sys.setrecursionlimit(RECURSION_LIMIT)
    server = ApiServer(config)

    async def serve() -> None:
        try:
            async with running(server, additions):
                scheme = "http" if config.tls is None else "https"
                print(f"ready: {scheme}://{config.host}:{server.port}", flush=True)
                _tune_gc()
                await asyncio.Event().wait()
        except RpcError as failure:
            raise OSError(f"cannot use the store at {config.endpoints}: {failure}") from failure

    # Startup may wait indefinitely for the store, so a signal must be able to cancel it.
    async with asyncio.TaskGroup() as tasks:
        serving = tasks.create_task(serve())
        loop = asyncio.get_running_loop()
        for number in (signal.SIGINT, signal.SIGTERM):
            loop.add_signal_handler(number, serving.cancel)


@contextmanager
def _quick_imports() -> Iterator[None]:
    """Speed up the imports in the block by skipping work that is of no use.

    Garbage collection is paused, since imports create little garbage. The system's CA bundle is
    hidden from aiohttp's default TLS contexts, which the API server does not use.
    """
    before = os.environ.get(_CA_BUNDLE_VARIABLE)
    os.environ[_CA_BUNDLE_VARIABLE] = os.devnull
    gc.disable()
    try:
        yield
    finally:
        gc.enable()
        del os.environ[_CA_BUNDLE_VARIABLE]
        if before is not None:
            os.environ[_CA_BUNDLE_VARIABLE] = before


def _tune_gc() -> None:
    """Run the cycle collector less often: Kubernetes objects have no cycles."""
    gc.freeze()
    gc.set_threshold(_YOUNG_OBJECTS, _GENERATIONS_RATIO, _GENERATIONS_RATIO)


if __name__ == "__main__":  # launchers run this module directly, which loads no other commands
    apiserver()
