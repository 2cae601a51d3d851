"""`kvstore kube scheduler`: assigns pods to nodes."""

from pathlib import Path

import click

from kvstore_kube.cli.component import (
    connection,
    kubeconfig_option,
    run_component,
    while_leading,
    with_informers,
)
from kvstore_kube.informer.environment import Environment
from kvstore_kube.informer.informers import SharedInformers
from kvstore_kube.scheduler.scheduler import DEFAULT_NAME, Scheduler


@click.command(epilog="Example: `kvstore kube scheduler --kubeconfig admin.conf`")
@kubeconfig_option
@click.option(
    "--scheduler-name",
    default=DEFAULT_NAME,
    show_default=True,
    help="Schedule the pods with this spec.schedulerName.",
)
@click.option(
    "--leader-elect/--no-leader-elect",
    default=True,
    show_default=True,
    help="Run only while holding the leader lease.",
)
def scheduler(*, kubeconfig: Path | None, scheduler_name: str, leader_elect: bool) -> None:
    """Run the scheduler, which binds each pending pod to the best feasible node."""
    lease = "kube-scheduler" if scheduler_name == DEFAULT_NAME else scheduler_name

    async def work(environment: Environment, informers: SharedInformers) -> None:
        async def scheduling() -> None:
            component = Scheduler(environment, name=scheduler_name)
            await with_informers(informers, component.run)

        await while_leading(environment, lease, scheduling, elects=leader_elect)

    run_component(scheduler_name, connection(kubeconfig), work)
