"""`kvstore ui`: serves the web UI for any kvstore or etcd cluster."""

import asyncio
import contextlib
import signal
import socket
import ssl
from collections.abc import Callable
from functools import partial

import click

from kvstore.client.settings import Settings, Sources
from kvstore.ctl.connecting import connection_options
from kvstore.ctl.failure import Stop
from kvstore.ctl.settings import settings_from
from kvstore.rpc.http.host_whitelist import LOOPBACK_HOSTS

_HOST = "127.0.0.1"
_PORT = 8379
_VALUE_BYTES_MAX = 64 * 1024 * 1024
"""The largest request that the web UI may send. The cluster enforces its own limit."""
_GRACE_S = 0.5
_FLAGS = ("endpoints", "cacert", "cert", "key")
"""No credential flags: users sign in through the web UI."""


@partial(connection_options, names=_FLAGS)
@click.command(
    epilog="Examples: `kvstore ui`, `kvstore ui --endpoints https://db1.lan:2379 --cacert ca.pem`"
)
@click.option(
    "--port",
    type=click.IntRange(0, 65535),
    default=_PORT,
    show_default=True,
    help="Port to listen on; 0 picks a free one.",
)
@click.option(
    "--host-whitelist",
    default="",
    metavar="HOSTS",
    help="Comma-separated names by which browsers reach this port, besides localhost.",
)
def ui(port: int, host_whitelist: str, **flags: str | None) -> None:
    """Serve the web UI for a kvstore or etcd cluster.

    Listens on 127.0.0.1 only, and proxies the UI's requests to the cluster. If authentication is
    enabled, the UI prompts for a user name and password. Press Ctrl-C to stop.
    """
    given = {name: text for name, text in flags.items() if text}
    try:
        settings = settings_from(given)
        tls = _current_context(settings)
    except Stop as stop:
        raise click.ClickException(stop.message) from stop
    except ssl.SSLError as problem:
        raise click.ClickException(str(problem)) from problem
    try:
        listening = socket.create_server((_HOST, port))
    except OSError as problem:
        reason = f"cannot listen on port {port}: {problem.strerror}; use --port 0 for a free port"
        raise click.ClickException(reason) from problem
    hosts = [*LOOPBACK_HOSTS, *filter(None, host_whitelist.split(","))]
    name = _cluster_name(Sources(given))
    with listening:
        asyncio.run(_serve(settings, tls, listening, name=name, hosts=hosts))


def _current_context(settings: Settings) -> Callable[[], ssl.SSLContext]:
    """Load the TLS files, and return a function that follows their renewals."""
    from kvstore.client.endpoints import Tls
    from kvstore.client.tls_context import CurrentTls

    certificate = settings.certificate_file
    key = (settings.key_file or certificate) if certificate else None
    files = Tls.from_files(ca=settings.ca_file, certificate=certificate, key=key)
    current = CurrentTls(files, lambda _: settings.tls_context())
    current.context()
    return current.context


def _cluster_name(sources: Sources) -> str:
    """Return the name of the context that chose the cluster; empty if none did."""
    return sources.profile.context if sources.profile and sources.address.is_from_profile else ""


async def _serve(
    settings: Settings,
    tls: Callable[[], ssl.SSLContext],
    listening: socket.socket,
    *,
    name: str,
    hosts: list[str],
) -> None:
    from kvstore.base.clock import SystemClock
    from kvstore.base.limits import Limits
    from kvstore.client.endpoints import Endpoint
    from kvstore.console.relay import Relay
    from kvstore.console.site import Site
    from kvstore.server.net.listener import Listener

    ended = asyncio.Event()
    for number in (signal.SIGINT, signal.SIGTERM):
        asyncio.get_running_loop().add_signal_handler(number, ended.set)
    try:
        endpoints = [Endpoint.parse(text, tls=settings.is_tls) for text in settings.endpoints]
    except ValueError as error:
        raise click.ClickException(f"{error}; it should be HOST:PORT") from error
    listening.settimeout(0)
    port = listening.getsockname()[1]
    with contextlib.suppress(asyncio.CancelledError):
        async with asyncio.TaskGroup() as tasks:
            site = Site(Relay(endpoints, tls, tasks, name), hosts)
            limits = Limits(request_bytes_max=_VALUE_BYTES_MAX)
            listener = Listener({}, site, limits=limits, clock=SystemClock())
            await listener.listen([listening])
            print(
                f"page: http://{_HOST}:{port}/ui/ shows {','.join(settings.endpoints)}", flush=True
            )
            await ended.wait()
            await listener.close(grace_s=_GRACE_S)
            raise asyncio.CancelledError  # cancels the streams that are still open
