"""`kvstore kube assets`: replacements for the binaries that envtest would download."""

import re
from pathlib import Path

import click

from kvstore_kube.cli import release_options
from kvstore_kube.cli.path_types import DIRECTORY
from kvstore_kube.kube_api import release
from kvstore_kube.launcher import envtest_programs


def _version(
    context: click.Context, parameter: click.Parameter, value: str | None
) -> tuple[int, int] | None:
    """Return the minor and the patch version; the latter only names setup-envtest's directory."""
    minor = release_options.minor(context, parameter, value)
    patch = "".join((value or "").strip().split(".")[2:])
    return None if minor is None else (minor, int(patch) if patch.isdecimal() else 0)


@click.command(epilog="Example: `export KUBEBUILDER_ASSETS=$(kvstore kube assets)`")
@click.option(
    "--dir",
    "directory",
    type=DIRECTORY,
    help="Directory to write to. Default: under the user's cache directory.",
)
@click.option(
    "--version",
    metavar="VERSION",
    callback=_version,
    help=f"Kubernetes release to serve, {release_options.RANGE}. Default: the newest,"
    " or that in a --dir named like 1.33.0-linux-amd64; for setup-envtest, all.",
)
@click.option("--setup-envtest", is_flag=True, help="Write to setup-envtest's default directory.")
@click.option(
    "--bin-dir",
    type=DIRECTORY,
    help="Write to this --bin-dir of setup-envtest; kubebuilder's is bin.",
)
def assets(
    *,
    directory: Path | None,
    version: tuple[int, int] | None,
    setup_envtest: bool,
    bin_dir: Path | None,
) -> None:
    """Create envtest's etcd, kube-apiserver and kubectl scripts, and print their directory.

    The etcd and kube-apiserver scripts run kvstore. The kubectl script runs the kubectl on your
    PATH.
    """
    store = bin_dir or (envtest_programs.default_store() if setup_envtest else None)
    if store is not None and directory is not None:
        raise click.UsageError("--dir cannot be used with --setup-envtest or --bin-dir")
    try:
        if store is not None:
            versions = [version] if version else [(minor, 0) for minor in release.MINORS]
            _fill(store.absolute(), versions)
            return
        minor = version[0] if version else _minor_in_name(directory)
        folder = (directory or envtest_programs.default_folder(minor)).absolute()
        envtest_programs.write(folder, minor)
    except OSError as error:
        flag = "--dir" if store is None else "--bin-dir"
        where = error.filename or store or directory
        raise click.ClickException(
            f"{where}: {error.strerror}; choose another directory with {flag}"
        ) from error
    click.echo(folder)


def _minor_in_name(directory: Path | None) -> int | None:
    """Return the release that tools expect in a directory such as `k8s/1.33.0-linux-amd64`."""
    found = re.fullmatch(r"1\.([0-9]{2})\.[0-9]+-\w+-\w+", directory.name if directory else "")
    return int(found[1]) if found and int(found[1]) in release.MINORS else None


def _fill(store: Path, versions: list[tuple[int, int]]) -> None:
    """Write a directory for each version, or none if tests would silently use the real binaries."""
    rivals = [
        str(path) for version in versions for path in envtest_programs.rivals(store, *version)
    ]
    if rivals:
        raise click.ClickException(
            f"setup-envtest has real binaries in {', '.join(rivals)};"
            " remove them with `setup-envtest cleanup VERSION`, or choose another --version"
        )
    for minor, patch in versions:
        folder = envtest_programs.folder_in_store(store, minor, patch)
        envtest_programs.write(folder, minor)
        click.echo(folder)
