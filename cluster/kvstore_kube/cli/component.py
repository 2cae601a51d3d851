"""Shared by the component commands: connecting, leader election and graceful shutdown."""

import asyncio
import logging
import signal
from collections.abc import Awaitable, Callable
from functools import partial
from pathlib import Path

import click

from kvstore.base.clock import SystemClock
from kvstore.base.entropy import SystemEntropy
from kvstore_kube.cli.logs import log_to_standard_error
from kvstore_kube.cli.path_types import FILE
from kvstore_kube.informer.api import ApiError, Unreachable
from kvstore_kube.informer.connection import BadKubeconfig, Connection, from_kubeconfig, from_pod
from kvstore_kube.informer.credential_plugin import CredentialPluginFailed
from kvstore_kube.informer.environment import Environment
from kvstore_kube.informer.http_api import HttpApi
from kvstore_kube.informer.informers import SharedInformers
from kvstore_kube.informer.leader_election import Candidate, LeadershipLost, lead
from kvstore_kube.informer.process_identity import has_ended, own_identity
from kvstore_kube.informer.recorder import Recorder
from kvstore_kube.kube_api import release
from kvstore_kube.kube_api.objects import JsonObject, string_at

logger = logging.getLogger(__name__)

_RETRY_S = 1.0
file_option = FILE  # its released name
kubeconfig_option = click.option(
    "--kubeconfig",
    type=FILE,
    envvar="KUBECONFIG",
    help="Path to a kubeconfig. Default: $KUBECONFIG, or in a pod, its service account.",
)

Work = Callable[[Environment, SharedInformers], Awaitable[None]]


def connection(kubeconfig: Path | None) -> Connection:
    """Return the API server's address and credentials.

    Raises:
        click.ClickException: there is no usable kubeconfig or in-cluster service account.
    """
    try:
        return from_kubeconfig(kubeconfig) if kubeconfig is not None else from_pod()
    except (BadKubeconfig, OSError) as error:
        raise click.ClickException(str(error)) from error


def run_component(
    name: str,
    where: Connection,
    work: Work,
    *,
    fields: dict[str, str] | None = None,
    host: str = "",
) -> None:
    """Run `work` until SIGINT or SIGTERM. Exit with status 1 if leadership is lost."""
    log_to_standard_error()
    problem = ""
    try:
        asyncio.run(_run(name, where, work, fields or {}, host))
    except* LeadershipLost:
        problem = "the lease was lost"
    except* CredentialPluginFailed as failures:
        problem = str(failures.exceptions[0])
    if problem:  # `except*` would wrap an exception raised inside it in a group
        raise SystemExit(f"{name}: {problem}")


async def _run(name: str, where: Connection, work: Work, fields: dict[str, str], host: str) -> None:
    clock, entropy = SystemClock(), SystemEntropy()
    async with HttpApi(where, field_manager=name) as api:
        recorder = Recorder(api, clock, entropy, name, host=host)
        informers = SharedInformers(api, entropy, fields=fields)
        environment = Environment(api, informers, recorder, clock, entropy)
        async with asyncio.TaskGroup() as tasks:
            recording = tasks.create_task(recorder.run())
            working = tasks.create_task(
                _in_servers_release(api, partial(work, environment, informers))
            )
            loop = asyncio.get_running_loop()
            for number in (signal.SIGINT, signal.SIGTERM):
                loop.add_signal_handler(number, working.cancel)
            working.add_done_callback(lambda _: recording.cancel())


async def _server_version(api: HttpApi) -> JsonObject:
    while True:
        try:
            return await api.version()
        except (ApiError, Unreachable) as error:
            logger.warning("the API server's version is not known yet", extra={"error": str(error)})
            await asyncio.sleep(_RETRY_S)


async def _in_servers_release(api: HttpApi, work: Callable[[], Awaitable[None]]) -> None:
    """Run `work` as the API server's release, or the nearest supported one."""
    version = await _server_version(api)
    text = string_at(version, "emulationMinor") or string_at(version, "minor")
    minor = int(text.rstrip("+") or release.DEFAULT.minor)
    nearest = min(release.MINORS, key=lambda supported: abs(supported - minor))
    with release.serve(release.Release(nearest)):
        await work()


async def while_leading(
    environment: Environment, lease: str, work: Callable[[], Awaitable[None]], *, elects: bool
) -> None:
    """Run `work` while holding the lease, or immediately if leader election is off."""
    if not elects:
        await work()
        return
    candidate = Candidate(
        environment.api, environment.clock, own_identity(), lease, has_ended=has_ended
    )
    await lead(candidate, work)


async def with_informers(informers: SharedInformers, work: Callable[[], Awaitable[None]]) -> None:
    """Start the informers, and run `work` once they have synced."""
    async with asyncio.TaskGroup() as tasks:
        tasks.create_task(informers.run())
        await informers.synced()
        await work()
