"""`kvstore kube load`: gives an image to the nodes of a local cluster, without a registry."""

import asyncio
import os
import subprocess
import sys
from pathlib import Path

import click

from kvstore_kube.cli.kubeconfigs import directory_option
from kvstore_kube.cli.path_types import FILE
from kvstore_kube.kubelet.oci import sources
from kvstore_kube.kubelet.oci.store import ImageStore
from kvstore_kube.kubelet.oci.tools import ImageError
from kvstore_kube.kubelet.runtime.interface import CannotStart
from kvstore_kube.launcher import companion, nodes, rootless

_ELF = b"\x7fELF"


@click.command(
    epilog="Examples: `kvstore kube load web.tar`, "
    "`kvstore kube load bin/manager --name controller:latest --user 65532`"
)
@click.argument("file", type=FILE)
@click.option("--name", default="", help="Name of the image. Default: the archive's or program's.")
@click.option("--user", type=click.IntRange(0), help="For a program: its UID and GID. Default: 0.")
@directory_option
def load(*, file: Path, name: str, user: int | None, directory: Path) -> None:
    """Load an image into a local cluster.

    FILE is an OCI or Docker archive, or a compiled program. A program's image has the program, in
    `/`, and its shared libraries. Nodes never pull a name that was loaded.
    """
    if not companion.kubeconfig_of(directory).exists():
        raise click.ClickException(
            f"there is no Kubernetes cluster in {directory}; `kvstore local up --kube` starts one"
        )
    if (owner_id := companion.kubeconfig_of(directory).stat().st_uid) != os.geteuid():
        raise click.ClickException(f"the cluster belongs to UID {owner_id}; run this as that user")
    if not file.is_file():
        raise click.UsageError(f"{file} is not a regular file; save the archive to one first")
    if "@" in name:
        raise click.UsageError("--name takes a tag, not a digest")
    if rootless.is_used(directory / companion.DIRECTORY):  # so that its files get their owners
        again = [*nodes.KUBE, "load", f"--name={name}", f"--dir={directory}"]
        again += [] if user is None else [f"--user={user}"]
        sys.exit(subprocess.call([*rootless.UNSHARE, *again, "--", file]))
    store = ImageStore(nodes.images_directory(directory / companion.DIRECTORY))
    try:
        with file.open("rb") as opened:
            is_program = opened.read(len(_ELF)) == _ELF
        if is_program:
            owner = f"{user or 0}:{user or 0}"
            image = asyncio.run(sources.load_program(store, file, name or file.name, owner))
        elif user is None:
            image = asyncio.run(sources.load_archive(store, file, name))
        else:
            raise click.UsageError("--user is only for programs")
    except (CannotStart, ImageError, OSError) as error:
        raise click.ClickException(f"cannot load {file}: {error}") from error
    click.echo(f"loaded: {image.id}")
