"""Decides whether an ordinary user's cluster runs as root of a user namespace.

That namespace has the user's subordinate IDs, so the nodes can unpack images, own volumes and start
containers as they do under the real root. They only lack cgroups. The choice is final for a cluster
that has run nodes, because it determines who owns the files of images and volumes.
"""

import os
import shutil
import subprocess
import sys
from pathlib import Path

import click

from kvstore_kube.kubelet.file_trees import remove_tree

UNSHARE = ("unshare", "--map-root-user", "--map-auto", "--mount")
"""A command prefix. All namespaces that it creates map the IDs alike."""
STATE = "rootless"
"""The subdirectory of `rootless_namespaces`; it exists if the cluster uses them."""


def search_path() -> str:
    """Return PATH with the directories of `ip` and `nft`, which ordinary users may lack."""
    return f"{os.environ.get('PATH', os.defpath)}:/usr/sbin:/sbin"


def why_no_users() -> str:
    """Return why this user cannot map subordinate IDs; empty if it can."""
    if missing := _missing("newuidmap", "newgidmap", "unshare", "nsenter"):
        return missing
    done = subprocess.run([*UNSHARE, "true"], capture_output=True, text=True, check=False)
    if not done.returncode:
        return ""
    cause = done.stderr.partition("\n")[0].removesuffix(": Success")
    return f"it takes /etc/subuid, /etc/subgid and util-linux 2.38; {cause}"


def why_no_network() -> str:
    """Return why this user cannot connect a network namespace; empty if it can."""
    try:
        os.close(os.open("/dev/net/tun", os.O_RDWR))
    except OSError:
        return "no access to /dev/net/tun"
    return _missing("slirp4netns", "ip", "nft")


def _missing(*programs: str) -> str:
    names = [program for program in programs if shutil.which(program, path=search_path()) is None]
    return f"not on the PATH: {', '.join(names)}" if names else ""


def is_used(directory: Path) -> bool:
    """Whether the cluster's files have subordinate IDs, which this process cannot act as."""
    return os.geteuid() != 0 and (directory / STATE).exists()


def choose(directory: Path, *, has_networks: bool, has_process_pods: bool) -> None:
    """Decide for a cluster with nodes. Process pods on the machine's network stay the user's own.

    Raises:
        click.ClickException: the cluster needs something that this user lacks.
    """
    if os.geteuid() == 0:
        return
    if has_networks:
        if why := "; ".join(filter(None, (why_no_users(), why_no_network()))):
            raise click.ClickException(
                f"--network namespaces needs root, or subordinate IDs and slirp4netns ({why}); "
                "without that flag, pods share this machine's network"
            )
    elif is_used(directory):
        if why := why_no_users():
            raise click.ClickException(f"this cluster needs your subordinate IDs ({why})")
    elif has_process_pods or any(directory.glob("*/pods")) or why_no_users():
        return
    directory.mkdir(0o700, parents=True, exist_ok=True)
    (directory / STATE).mkdir(exist_ok=True)


def prefix(directory: Path, api_port: int, *, has_networks: bool) -> tuple[str, ...]:
    """Return the words that run a command in the cluster's namespaces, if it has any."""
    if not is_used(directory):
        return ()
    module = "kvstore_kube.launcher.rootless_namespaces"
    return sys.executable, "-P", "-m", module, str(directory), str(api_port if has_networks else 0)


def note(directory: Path, *, has_networks: bool) -> str:
    """Return what an ordinary user's containers lack, and how to get it."""
    text = "without root, containers have "
    if not is_used(directory):
        why = why_no_users() or "a new cluster with --no-process-pods uses them"
        text += f"one user (no subordinate IDs: {why}) and "
    text += "no resource limits"
    if has_networks:
        return f"{text}, and this machine reaches them only with `kubectl port-forward`"
    why = why_no_network() or "see --network namespaces"
    return f"{text}, and share this machine's network ({why}), where they can reach the store"


def remove(directory: Path) -> None:
    """Remove the cluster's directory, whichever of the user's IDs own its files."""
    if is_used(directory):
        subprocess.run([*UNSHARE, "rm", "-rf", "--one-file-system", "--", directory], check=False)
    remove_tree(directory)
