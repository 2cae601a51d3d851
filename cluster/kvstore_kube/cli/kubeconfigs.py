"""`kvstore kube kubeconfig`: prints a local cluster's kubeconfig, or merges it into the user's."""

from pathlib import Path

import click
import yaml

from kvstore_kube.cli.path_types import DIRECTORY
from kvstore_kube.launcher.companion import kubeconfig_of
from kvstore_kube.launcher.kubeconfig import Document
from kvstore_kube.launcher.own_kubeconfig import BadKubeconfig, OwnKubeconfig, default_path

DIRECTORY_DEFAULT = Path(".kvstore") / "local"
directory_option = click.option(
    "--dir",
    "directory",
    type=DIRECTORY,
    default=DIRECTORY_DEFAULT,
    show_default=True,
    help="The directory of the local cluster.",
)


@click.command(epilog="Examples: `kvstore kube kubeconfig`, `kvstore kube kubeconfig --merge`")
@directory_option
@click.option(
    "--merge", is_flag=True, help="Add the cluster to your kubeconfig and switch to its context."
)
@click.option("--remove", is_flag=True, help="Remove the cluster from your kubeconfig.")
def kubeconfig(directory: Path, *, merge: bool, remove: bool) -> None:
    """Print a local cluster's kubeconfig, or merge it into your own."""
    path = kubeconfig_of(directory.resolve())
    if not path.exists():
        raise click.ClickException(f"{path} does not exist; `kvstore local up --kube` creates it")
    if not merge and not remove:
        click.echo(path.read_text(), nl=False)
        return
    try:
        _change_own(yaml.safe_load(path.read_bytes()), path, is_removed=remove)
    except BadKubeconfig as error:
        raise click.ClickException(str(error)) from error


def _change_own(cluster: Document, path: Path, *, is_removed: bool) -> None:
    own_path = default_path()
    if own_path.resolve() == path.resolve():
        raise click.ClickException(
            f"KUBECONFIG points to the cluster's own file, {path}; `unset KUBECONFIG` and retry"
        )
    own = OwnKubeconfig.open(own_path)
    if not is_removed:
        name = own.add(cluster)
        own.save()
        click.echo(f"added {name} to {own_path} as the current context")
    elif (removed := own.remove(cluster)) is not None:
        own.save()
        click.echo(f"removed {removed} from {own_path}")
    else:
        click.echo(f"{own_path} does not have this cluster")
