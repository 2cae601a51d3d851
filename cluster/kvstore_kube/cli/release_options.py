"""The options that choose what an API server serves, shared by its two command lines."""

from collections.abc import Callable, Iterable, Mapping
from typing import Any

import click

from kvstore_kube.kube_api import release

RANGE = f"1.{release.MINORS[0]} to 1.{release.MINORS[-1]}"
_BOOLEANS = {
    **dict.fromkeys(("1", "t", "T", "true", "True", "TRUE"), True),
    **dict.fromkeys(("0", "f", "F", "false", "False", "FALSE"), False),
}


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


def _switches(_: click.Context, option: click.Parameter, values: Iterable[str]) -> dict[str, bool]:
    """Convert `A=true,B=false`, which may be repeated. Only an API may be named without a value."""
    found = {}
    for pair in filter(None, ",".join(values).split(",")):
        name, _sign, value = (part.strip() for part in pair.partition("="))
        value = value or ("true" if option.name == "runtime_config" else "")
        if value not in _BOOLEANS:
            raise click.BadParameter(f"invalid value of {name}={value}: use true or false")
        found[name.removeprefix("kube:")] = _BOOLEANS[value]
    return found


_OPTIONS = (
    click.option(
        "--emulated-version",
        metavar="VERSION",
        callback=minor,
        is_eager=True,  # --version prints it
        help=f"Kubernetes release to serve, {RANGE}. Default: the release that the cluster was last"
        f" served as, and {release.DEFAULT} for a new cluster.",
    ),
    click.option(
        "--feature-gates",
        metavar="GATE=BOOL,...",
        multiple=True,
        callback=_switches,
        help="Feature gates to turn on or off.",
    ),
    click.option(
        "--runtime-config",
        metavar="API=BOOL,...",
        multiple=True,
        callback=_switches,
        help="APIs to turn on or off: GROUP/VERSION, GROUP/VERSION/RESOURCE, api/beta or api/all.",
    ),
)


def options(command: Callable[..., None]) -> Callable[..., None]:
    """Add the options to a command."""
    for option in reversed(_OPTIONS):
        command = option(command)
    return command


def settings(flags: Mapping[str, Any]) -> dict[str, Any]:
    """Return the arguments of `Config` that the options set."""
    return {
        "minor": flags["emulated_version"],
        "feature_gates": flags["feature_gates"],
        "runtime_config": flags["runtime_config"],
    }
