"""The options that choose what an API server serves, shared by its two command lines."""

from collections.abc import Callable, Mapping
from typing import Any

import click

from kvstore_kube.kube_api import release

RANGE = f"1.{release.MINORS[0]} to 1.{release.MINORS[-1]}"


def minor(_: click.Context, __: click.Parameter, value: str | None) -> int | None:
    """Convert the value of an option, such as `1.35` or `kube=1.35`, to the minor version."""
    try:
        return release.minor_of(value.removeprefix("kube=")) if value else None
    except release.ReleaseError as error:
        raise click.BadParameter(str(error)) from None


def print_version(context: click.Context, _: click.Parameter, is_given: bool) -> None:  # noqa: FBT001
    """Print the version as kube-apiserver does, and exit."""
    if is_given:
        chosen = release.Release(context.params.get("emulated_version") or release.DEFAULT.minor)
        click.echo(f"Kubernetes {chosen.version}")
        context.exit()


def options(command: Callable[..., None]) -> Callable[..., None]:
    """Add the options to a command."""
    return click.option(
        "--emulated-version",
        metavar="VERSION",
        callback=minor,
        is_eager=True,  # --version prints it
        help=f"Kubernetes release to serve, {RANGE}. Default: the release that the cluster was last"
        f" served as, and {release.DEFAULT} for a new cluster.",
    )(command)


def settings(flags: Mapping[str, Any]) -> dict[str, Any]:
    """Return the arguments of `Config` that the options set."""
    return {"minor": flags["emulated_version"]}
