"""`kvstore kube assets`: replacements for the binaries that envtest would download."""

from pathlib import Path

import click

from kvstore_kube.cli import release_options
from kvstore_kube.launcher import envtest_programs


@click.command(epilog="Example: `export KUBEBUILDER_ASSETS=$(kvstore kube assets)`")
@click.option(
    "--dir",
    "directory",
    type=click.Path(file_okay=False, path_type=Path),
    help="Directory to write to. Default: under the user's cache directory.",
)
@click.option(
    "--version",
    "minor",
    metavar="VERSION",
    callback=release_options.minor,
    help=f"Kubernetes release to serve, {release_options.RANGE}. Default: the newest.",
)
def assets(directory: Path | None, minor: int | None) -> None:
    """Create envtest's etcd, kube-apiserver and kubectl scripts, and print their directory.

    The etcd and kube-apiserver scripts run kvstore. The kubectl script runs the kubectl on your
    PATH.
    """
    folder = (directory or envtest_programs.default_folder(minor)).absolute()
    try:
        envtest_programs.write(folder, minor)
    except OSError as error:
        raise click.ClickException(
            f"{error.filename or folder}: {error.strerror}; choose another directory with --dir"
        ) from error
    click.echo(folder)
