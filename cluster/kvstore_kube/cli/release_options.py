"""The options that choose what an API server serves, shared by its two command lines."""

import re
from collections.abc import Callable, Iterable, Mapping
from typing import Any

import click

from kvstore_kube.apiserver.config import FORMER_MINOR
from kvstore_kube.kube_api import release

Command = Callable[..., None]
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


def _minor_or_former(
    context: click.Context, option: click.Parameter, value: str | None
) -> int | None:
    """Like `minor`, but also accept the earlier releases that kube-apiserver 1.33 emulates."""
    found = re.fullmatch(r"(?:kube=)?v?1\.(3[012])(?:\.0)?", value or "")
    return int(found[1]) if found else minor(context, option, value)


def print_version(context: click.Context, _: click.Parameter, is_given: bool) -> None:  # noqa: FBT001
    """Print the version as kube-apiserver does, and exit."""
    if is_given:
        wanted = context.params.get("emulated_version") or release.DEFAULT.minor
        click.echo(f"Kubernetes {release.Release(max(wanted, FORMER_MINOR)).version}")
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


def options(*, accepts_former: bool) -> Callable[[Command], Command]:
    """Return a decorator that adds the options to a command.

    The stand-in for kube-apiserver `accepts_former` releases: it used to ignore these options.
    """
    version = click.option(
        "--emulated-version",
        metavar="VERSION",
        callback=_minor_or_former if accepts_former else minor,
        is_eager=True,  # --version prints it
        help=f"Kubernetes release to serve, {RANGE}. Default: the release that the cluster was last"
        f" served as, and {release.DEFAULT} for a new cluster.",
    )

    def decorate(command: Command) -> Command:
        for option in reversed((version, *_OPTIONS)):
            command = option(command)
        return command

    return decorate


def settings(flags: Mapping[str, Any]) -> dict[str, Any]:
    """Return the arguments of `Config` that the options set."""
    wanted = flags["emulated_version"]
    return {
        "minor": wanted and max(wanted, FORMER_MINOR),
        "feature_gates": flags["feature_gates"],
        "runtime_config": flags["runtime_config"],
    }
