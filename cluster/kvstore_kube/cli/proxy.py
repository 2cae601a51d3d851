"""`kvstore kube proxy`: the service proxy of one node."""

import asyncio
import logging
import socket
from dataclasses import replace
from ipaddress import IPv4Address, IPv4Network
from pathlib import Path
from urllib.parse import urlsplit

import click

from kvstore_kube.cli.component import connection, kubeconfig_option, run_component, with_informers
from kvstore_kube.cli.node_network import enter_node, node_network_option
from kvstore_kube.informer.environment import Environment
from kvstore_kube.informer.informers import SharedInformers
from kvstore_kube.kube_proxy import nftables
from kvstore_kube.kube_proxy.network_policy.enforcer import PolicyEnforcer
from kvstore_kube.kube_proxy.nftables import NfTables
from kvstore_kube.kube_proxy.proxy import DataPlane, Proxy
from kvstore_kube.kube_proxy.relay import Relay

logger = logging.getLogger(__name__)


@click.command(epilog="Example: `kvstore kube proxy --node-name n1 --node-address 127.20.1.1`")
@kubeconfig_option
@click.option(
    "--node-name", default=socket.gethostname, help="Name of the node. Default: the hostname."
)
@click.option(
    "--node-address",
    multiple=True,
    default=["127.0.0.1"],
    help="Address on which node ports listen. Repeatable.",
)
@click.option(
    "--proxy-mode",
    type=click.Choice(["auto", "nftables", "userspace"]),
    default="auto",
    show_default=True,
    help="How to forward traffic; `auto` uses nftables if available, else userspace.",
)
@click.option(
    "--no-loopback-endpoints",
    is_flag=True,
    help="Keep Services away from this machine's loopback ports, except the API server's.",
)
@node_network_option
@click.option(
    "--machine-address",
    default="",
    help="With --node-network: the address that leads to an API server on the machine's loopback.",
)
@click.option(
    "--pod-cidr",
    default="",
    callback=lambda _context, _option, text: _cidr(text),
    help="CIDR of the node's pods, which `externalTrafficPolicy: Local` does not restrict. "
    "With --node-network, NetworkPolicies are enforced on them.",
)
@click.option(
    "--cluster-dns",
    type=IPv4Address,
    metavar="ADDRESS",
    help="A DNS server that NetworkPolicies select as the pod `k8s-app=kube-dns` in kube-system.",
)
@click.option(
    "--outside-nodes",
    is_flag=True,
    help="Serve clients that are on no node, as a load balancer does: without node ports, and "
    "with the endpoints of all nodes.",
)
def proxy(  # noqa: PLR0913  # one parameter per flag
    *,
    kubeconfig: Path | None,
    node_name: str,
    node_address: tuple[str, ...],
    proxy_mode: str,
    no_loopback_endpoints: bool,
    node_network: Path | None,
    machine_address: str,
    pod_cidr: str,
    cluster_dns: IPv4Address | None,
    outside_nodes: bool,
) -> None:
    """Run a node's service proxy, which routes service traffic to endpoints.

    In nftables mode, the kernel rewrites destination addresses; this requires `nft` and
    CAP_NET_ADMIN. In userspace mode, this process listens on the cluster IPs, which must be
    loopback addresses.
    """
    enter_node(node_network, node_name)
    api = connection(kubeconfig)
    api_port = (urlsplit(api.server).port or 443) if no_loopback_endpoints else None

    async def work(environment: Environment, informers: SharedInformers) -> None:
        plane = await _plane(
            proxy_mode, environment, table=f"kube-proxy-{node_address[0]}", pod_cidr=pod_cidr
        )
        component = Proxy(
            environment,
            plane,
            node_name="" if outside_nodes else node_name,
            node_addresses=[] if outside_nodes else list(node_address),
            only_loopback_port=api_port,
            machine=machine_address,
        )
        try:
            async with asyncio.TaskGroup() as tasks:
                tasks.create_task(with_informers(informers, component.run))
                if node_network and pod_cidr:
                    tasks.create_task(_enforce(environment, IPv4Network(pod_cidr), cluster_dns))
        finally:
            await plane.close()

    run_component("kube-proxy", api, work, host=node_name)


async def _enforce(environment: Environment, pods: IPv4Network, dns: IPv4Address | None) -> None:
    # Services must not wait for these informers: a webhook may have to admit the role that they
    # need, and its pod needs the Service `kubernetes`.
    informers = SharedInformers(environment.api, environment.entropy)
    enforcer = PolicyEnforcer(replace(environment, informers=informers), pods, dns)
    await with_informers(informers, enforcer.run)


def _cidr(text: str) -> str:
    try:
        return text and str(IPv4Network(text))
    except ValueError as error:
        raise click.BadParameter(f"{error}; expected a range such as 10.20.1.0/24") from error


async def _plane(mode: str, environment: Environment, *, table: str, pod_cidr: str) -> DataPlane:
    """Return the data plane for a proxy mode.

    Raises:
        click.ClickException: nftables mode was requested but is unavailable.
    """
    reason = "" if mode == "userspace" else await nftables.why_not()
    if mode == "nftables" and reason:
        raise click.ClickException(f"nftables cannot be used here: {reason}")
    if mode == "userspace" or reason:
        logger.info("using userspace mode%s", f" (no nftables: {reason})" if reason else "")
        return Relay(environment.clock, environment.entropy)
    logger.info("using nftables mode, table %s", table)
    return NfTables(table, pod_cidr)
