"""`kvstore kube dns`: the cluster DNS server."""

import asyncio
from pathlib import Path

import click

from kvstore_kube.cli.component import connection, kubeconfig_option, run_component, with_informers
from kvstore_kube.cluster_dns.forwarding import Upstream
from kvstore_kube.cluster_dns.server import DnsServer
from kvstore_kube.cluster_dns.zone import Zone, zone_of
from kvstore_kube.informer.environment import Environment
from kvstore_kube.informer.informers import SharedInformers
from kvstore_kube.informer.resources import ENDPOINT_SLICES, SERVICES
from kvstore_kube.kubelet.sandbox.dns import RESOLV_CONF, read


@click.command(epilog="Example: `kvstore kube dns --address 127.0.0.53 --port 10053`")
@kubeconfig_option
@click.option("--address", default="127.0.0.1", show_default=True, help="Address to listen on.")
@click.option(
    "--port",
    default=53,
    show_default=True,
    help="Port to listen on; ports below 1024 need privileges.",
)
@click.option(
    "--cluster-domain",
    default="cluster.local",
    show_default=True,
    help="DNS domain of the cluster.",
)
@click.option(
    "--resolv-conf",
    type=click.Path(dir_okay=False, path_type=Path),
    default=Path(RESOLV_CONF),
    show_default=True,
    help="File that lists the upstream name servers for all other names.",
)
def dns(
    *, kubeconfig: Path | None, address: str, port: int, cluster_domain: str, resolv_conf: Path
) -> None:
    """Run the cluster DNS server, which resolves NAME.NAMESPACE.svc over UDP and TCP."""
    machine = read(resolv_conf.read_text() if resolv_conf.exists() else "")
    others = [Upstream(server) for server in machine.servers if server != address]
    domain = f"{cluster_domain.rstrip('.')}."

    async def work(environment: Environment, informers: SharedInformers) -> None:
        services = informers.store(SERVICES)
        slices = informers.store(ENDPOINT_SLICES)
        made: list[Zone] = []

        def zone() -> Zone:
            """Return the zone, rebuilding it on the first query after a change."""
            if not made:
                made.append(zone_of(services.all(), slices.all(), domain))
            return made[0]

        for resource in (SERVICES, ENDPOINT_SLICES):
            informers.subscribe(resource, lambda _: made.clear())
        server = DnsServer(zone, address=address, port=port, others=others)

        async def serve() -> None:
            await server.start()
            await asyncio.Event().wait()

        try:
            await with_informers(informers, serve)
        finally:
            await server.stop()

    run_component("kube-dns", connection(kubeconfig), work)
