"""`kvstore kube nodes`: the control plane and N nodes on this machine, in the foreground."""

import asyncio
import signal
import threading
from pathlib import Path

import click

from kvstore.local.supervision import StopRequest, stop_signals
from kvstore_kube.launcher import add_ons, nodes
from kvstore_kube.launcher.addresses import Addresses, Network
from kvstore_kube.launcher.host_network import CannotSetUp, host_network
from kvstore_kube.launcher.leftovers import (
    end_containers,
    remove_other_layout,
    terminate_containers,
)
from kvstore_kube.launcher.readiness import Readiness
from kvstore_kube.launcher.supervisor import Supervisor


@click.command(name="nodes", epilog="Started by `kvstore local up --kube --nodes 2`.")
@click.option(
    "--directory",
    type=click.Path(exists=True, file_okay=False, path_type=Path),
    required=True,
    help="Directory with the cluster's certificates and kubeconfigs.",
)
@click.option(
    "--base-port",
    type=int,
    required=True,
    help="Base port of the store, which determines the IP ranges.",
)
@click.option("--nodes", "count", type=int, default=1, show_default=True, help="Number of nodes.")
@click.option(
    "--network",
    type=click.Choice([str(network) for network in Network]),
    default="loopback",
    help="Pod networking: loopback addresses, or a network namespace per node and pod.",
)
@click.option(
    "--without", multiple=True, help="Do not start this component, e.g. `scheduler`. Repeatable."
)
@click.option("--no-process-pods", is_flag=True, help="Pass this flag to the kubelets.")
@click.option(
    "--no-node-namespaces",
    is_flag=True,
    help="With --network namespaces: only pods get one, and nodes are addresses of this machine.",
)
def run_nodes(  # noqa: PLR0913  # one parameter per flag
    *,
    directory: Path,
    base_port: int,
    count: int,
    network: str,
    without: tuple[str, ...],
    no_process_pods: bool,
    no_node_namespaces: bool,
) -> None:
    """Run the controllers, scheduler and DNS server, plus a kubelet and proxy for each node.

    Prints `ready: ` and the node names once all nodes are ready. Stops all containers on exit.
    """
    addresses = Addresses(base_port, Network(network), are_nodes_on_machine=no_node_namespaces)
    programs = nodes.programs(directory, addresses, count, has_process_pods=not no_process_pods)
    supervisor = Supervisor(
        [program for program in programs if program.name not in without], directory
    )
    with stop_signals(signal.SIGINT, signal.SIGTERM) as stopping:
        _run(supervisor, directory, addresses, count, stopping)


def _run(
    supervisor: Supervisor, directory: Path, addresses: Addresses, count: int, stopping: StopRequest
) -> None:
    announcing = threading.Thread(
        target=_announce, args=(Readiness(directory, count), stopping), daemon=True, name="announce"
    )
    announcing.start()
    if count:
        installing = add_ons.install(directory, addresses)
        threading.Thread(
            target=asyncio.run, args=(installing,), daemon=True, name="add-ons"
        ).start()
    has_policies = addresses.has_node_networks and asyncio.run(add_ons.may_have_policies(directory))
    try:
        supervisor.kill_orphans()
        remove_other_layout(directory, addresses)
        with host_network(addresses, count, has_policies=has_policies):
            try:
                (directory / nodes.RUNNING).touch()
                supervisor.run(stopping)
            finally:
                terminate_containers(directory)
                end_containers(directory)
    except CannotSetUp as error:
        raise click.ClickException(f"cannot set up pod networks: {error}") from error
    (directory / nodes.RUNNING).unlink()


def _announce(readiness: Readiness, stopping: StopRequest) -> None:
    if names := asyncio.run(readiness.wait(stopping)):
        print(f"ready: {','.join(names)}", flush=True)
