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

from kvstore_kube.apiserver.authentication import token_file
from kvstore_kube.apiserver.config import ISSUER, AggregatorFiles, Config, TlsFiles
from kvstore_kube.cli import addition_options, release_options, request_options
from kvstore_kube.cli.logs import log_to_standard_error
from kvstore_kube.kube_api.release import ReleaseError
from kvstore_kube.launcher.additions import Additions, running

_CA_BUNDLE_VARIABLE = "SSL_CERT_FILE"
_YOUNG_OBJECTS = 100_000
_GENERATIONS_RATIO = 50
_file = click.Path(exists=True, dir_okay=False, path_type=Path)
_count = click.IntRange(min=0)


@click.command(epilog="Example: `kvstore kube apiserver --endpoints 127.0.0.1:2379 --insecure`")
@click.option(
    "--endpoints",
    default="127.0.0.1:2379",
    show_default=True,
    help="Comma-separated kvstore or etcd endpoints.",
)
@click.option("--host", default="127.0.0.1", show_default=True, help="Address to listen on.")
@click.option(
    "--port", default=6443, show_default=True, help="Port to listen on; 0 picks a free port."
)
@click.option(
    "--etcd-prefix", default="/registry", show_default=True, help="Prefix of all keys in etcd."
)
@click.option(
    "--etcd-cafile", type=_file, help="CA bundle that verifies etcd's server certificates."
)
@click.option("--etcd-certfile", type=_file, help="Client certificate for connecting to etcd.")
@click.option("--etcd-keyfile", type=_file, help="Private key for --etcd-certfile.")
@click.option("--tls-cert-file", type=_file, help="Server certificate for HTTPS.")
@click.option("--tls-private-key-file", type=_file, help="Private key for --tls-cert-file.")
@click.option(
    "--client-ca-file",
    type=_file,
    help="CA bundle that verifies client certificates; the CN is the user name.",
)
@click.option(
    "--service-account-key-file", type=_file, help="Private key that signs service account tokens."
)
@click.option(
    "--service-account-issuer",
    multiple=True,
    default=(ISSUER,),
    show_default=True,
    help="Issuer of service account tokens. If repeated, the first issues and all are accepted.",
)
@click.option(
    "--service-account-jwks-uri",
    default="",
    help="JWKS URL to publish in the OIDC discovery document.",
)
@click.option(
    "--token-auth-file", type=_file, help='CSV file of static tokens: token,user,uid,"groups".'
)
@click.option(
    "--kubelet-certificate-authority",
    type=_file,
    help="CA bundle that verifies kubelet certificates.",
)
@click.option(
    "--kubelet-client-certificate",
    type=_file,
    help="Client certificate for connecting to kubelets.",
)
@click.option(
    "--kubelet-client-key", type=_file, help="Private key for --kubelet-client-certificate."
)
@click.option(
    "--proxy-client-cert-file",
    type=_file,
    help="Front-proxy client certificate for connecting to aggregated API servers.",
)
@click.option(
    "--proxy-client-key-file", type=_file, help="Private key for --proxy-client-cert-file."
)
@click.option(
    "--requestheader-client-ca-file",
    type=_file,
    help="CA bundle that verifies the front proxy's client certificate.",
)
@click.option(
    "--service-cluster-ip-range",
    default="10.96.0.0/12",
    show_default=True,
    help="IPv4 CIDR from which services get their cluster IPs.",
)
@click.option(
    "--max-requests-inflight",
    type=_count,
    default=400,
    show_default=True,
    help="Concurrency limit, shared by the API Priority and Fairness levels.",
)
@click.option(
    "--max-mutating-requests-inflight",
    type=_count,
    default=200,
    show_default=True,
    help="Added to --max-requests-inflight. If both are 0, there is no limit.",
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
@request_options.options
@release_options.options(accepts_former=False)
@addition_options.options(reads_environment=False)
def apiserver(  # noqa: PLR0913  # one parameter per flag
    *,
    endpoints: str,
    host: str,
    port: int,
    etcd_prefix: str,
    etcd_cafile: Path | None,
    etcd_certfile: Path | None,
    etcd_keyfile: Path | None,
    tls_cert_file: Path | None,
    tls_private_key_file: Path | None,
    client_ca_file: Path | None,
    service_account_key_file: Path | None,
    service_account_issuer: tuple[str, ...],
    service_account_jwks_uri: str,
    token_auth_file: Path | None,
    kubelet_certificate_authority: Path | None,
    kubelet_client_certificate: Path | None,
    kubelet_client_key: Path | None,
    proxy_client_cert_file: Path | None,
    proxy_client_key_file: Path | None,
    requestheader_client_ca_file: Path | None,
    service_cluster_ip_range: str,
    max_requests_inflight: int,
    max_mutating_requests_inflight: int,
    insecure: bool,
    **flags: Any,
) -> None:
    """Run the Kubernetes API server until SIGINT or SIGTERM.

    Prints `ready: URL` once it accepts requests.
    """
    if (tls_cert_file is None) != (tls_private_key_file is None):
        raise click.UsageError("--tls-cert-file and --tls-private-key-file must be used together")
    tls = None
    if tls_cert_file is not None and tls_private_key_file is not None:
        tls = TlsFiles(
            certificate=tls_cert_file, key=tls_private_key_file, client_ca=client_ca_file
        )
    kubelet = None
    if kubelet_client_certificate is not None and kubelet_client_key is not None:
        kubelet = TlsFiles(
            certificate=kubelet_client_certificate,
            key=kubelet_client_key,
            client_ca=kubelet_certificate_authority,
        )
    aggregator = None
    if proxy_client_cert_file is not None and proxy_client_key_file is not None:
        aggregator = AggregatorFiles(
            certificate=proxy_client_cert_file,
            key=proxy_client_key_file,
            client_ca=requestheader_client_ca_file,
        )
    try:
        static_tokens = {} if token_auth_file is None else token_file.read(token_auth_file)
    except ValueError as error:
        raise click.UsageError(f"--token-auth-file: {error}") from None
    config = Config(
        host=host,
        port=port,
        endpoints=endpoints,
        root=f"{etcd_prefix.rstrip('/')}/",
        tls=tls,
        store_ca=etcd_cafile,
        store_certificate=etcd_certfile,
        store_key=etcd_keyfile,
        service_account_key=service_account_key_file,
        issuers=service_account_issuer,
        key_set_uri=service_account_jwks_uri,
        static_tokens=static_tokens,
        kubelet=kubelet,
        aggregator=aggregator,
        service_range=service_cluster_ip_range,
        requests_in_flight_max=max_requests_inflight,
        changes_in_flight_max=max_mutating_requests_inflight,
        is_open=insecure,
        serves_resource_metrics=flags["resource_metrics"],
        authorizes_nodes="Node" in flags["authorization_mode"],
        **request_options.settings(flags),
        **release_options.settings(flags),
    )
    serve(config, addition_options.additions(flags))


def serve(config: Config, additions: Additions | None = None) -> None:
    """Serve until SIGINT or SIGTERM.

    Raises:
        click.UsageError: the configuration or one of its keys is invalid.
        click.ClickException: the port is in use, a file cannot be read, or the release cannot be
            served.
    """
    if problems := [*config.problems(), *_unusable_keys(config)]:
        raise click.UsageError("\n".join(problems))
    log_to_standard_error()
    problem = ""
    try:
        with asyncio.Runner(loop_factory=uvloop.new_event_loop) as runner:
            runner.run(_serve(config, additions or Additions()))
    except* (OSError, ReleaseError) as group:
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
        from kvstore_kube.kube_api.decoding import RECURSION_LIMIT

        if additions.collects_garbage or additions.idle_nodes is not None:
            import_module("kvstore_kube.launcher.built_in")  # now, while the store still starts
    sys.setrecursionlimit(RECURSION_LIMIT)
    server = ApiServer(config)

    async def serve() -> None:
        async with running(server, additions):
            scheme = "http" if config.tls is None else "https"
            print(f"ready: {scheme}://{config.host}:{server.port}", flush=True)
            _tune_gc()
            await asyncio.Event().wait()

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
