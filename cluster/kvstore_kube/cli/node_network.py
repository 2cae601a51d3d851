"""`--node-network`, which makes the kubelet and the proxy of a node run on a host of their own."""

import os
from pathlib import Path

import click

from kvstore_kube.cli.path_types import FILE
from kvstore_kube.kubelet.namespaces import enter_network, set_hostname

node_network_option = click.option(
    "--node-network",
    type=FILE,
    help="Run in this network namespace, such as /run/netns/n1, with the node's name as hostname.",
)


def enter_node(network: Path | None, name: str) -> tuple[str, ...]:
    """Enter a node's namespaces, if it has any. Call it before this process starts a thread.

    Returns the prefix that runs a command in the machine's network; empty if this process stays.

    Raises:
        click.ClickException: the file is no network namespace, or privileges are missing.
    """
    if network is None:
        return ()
    machine = os.open("/proc/self/ns/net", os.O_RDONLY)
    try:
        enter_network(str(network))
        set_hostname(name)
    except OSError as error:
        raise click.ClickException(
            f"--node-network: cannot enter {network} ({error.strerror}); "
            "it takes root, and a namespace made by `ip netns add`"
        ) from error
    return "nsenter", f"--net=/proc/{os.getpid()}/fd/{machine}"
