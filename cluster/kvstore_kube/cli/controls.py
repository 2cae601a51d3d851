"""`kvstore kube faults` and `kvstore kube report`: control an API server during tests."""

import json
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any, TypeVar

import click

from kvstore_kube.cli.path_types import FILE
from kvstore_kube.informer.connection import BadKubeconfig, from_kubeconfig
from kvstore_kube.launcher.controls import ControlFailed, Faults, Report

Control = TypeVar("Control", Faults, Report)
_WAIT_S = 3.0
_KINDS = (
    *("conflict", "error", "slow-request", "lose-request", "lose-response", "delay-request"),
    *("delay-watch", "expire-watch", "restart"),
)
_kubeconfig = click.option(
    "--kubeconfig",
    type=FILE,
    envvar="KUBECONFIG",
    required=True,
    help="Path to an admin's kubeconfig. Default: $KUBECONFIG.",
)


@contextmanager
def _connected(control: type[Control], kubeconfig: Path) -> Iterator[Control]:
    try:
        yield control(lambda: from_kubeconfig(kubeconfig), wait_s=_WAIT_S)
    except (ControlFailed, BadKubeconfig) as error:
        raise click.ClickException(str(error)) from error
    except OSError as error:
        raise click.ClickException(f"cannot reach the server of {kubeconfig}: {error}") from error


@click.command(epilog="Example: `kvstore kube report --reset`")
@_kubeconfig
@click.option("--json", "is_json", is_flag=True, help="Print JSON.")
@click.option("--reset", is_flag=True, help="Start again afterwards.")
@click.option(
    "--repeats",
    type=click.IntRange(min=1),
    help="Number of times the same change makes a loop. Default: 10.",
)
def report(*, kubeconfig: Path, is_json: bool, reset: bool, repeats: int | None) -> None:
    """Print writes and conflicts by client, objects rewritten in a loop, and the use of RBAC."""
    with _connected(Report, kubeconfig) as control:
        if is_json:
            text = json.dumps(control.get(repeats=repeats, reset=reset), indent=2)
        else:
            text = control.text(repeats=repeats, reset=reset).rstrip()
    click.echo(text)


@click.group(epilog="Example: `kvstore kube faults add conflict --resource pods --count 2`")
def faults() -> None:
    """Inject faults into an API server that was started with --faults."""


@faults.command(epilog="Example: `kvstore kube faults add lose-response --verb create --count 1`")
@click.argument("kind", type=click.Choice(_KINDS))
@_kubeconfig
@click.option("--client", help="User name, or User-Agent up to its slash; may have wildcards.")
@click.option("--verb", "verbs", multiple=True, help="Verb, such as update. Repeatable.")
@click.option("--resource", help="Resource, such as pods or deployments.apps/status.")
@click.option("--namespace", help="Namespace in the request's URL.")
@click.option("--name", help="Name in the request's URL.")
@click.option("--after", type=int, help="Number of matching requests to let pass first.")
@click.option("--count", type=int, help="Number of times to hit. Default: until it is removed.")
@click.option("--probability", type=float, help="Chance to hit each matching request. Default: 1.")
@click.option("--seed", type=int, help="Seed for --probability. Default: 0.")
@click.option("--seconds", type=float, help="Duration of the delay or the downtime.")
@click.option("--code", type=int, help="HTTP status for the kind error. Default: 500.")
def add(*, kind: str, kubeconfig: Path, **fields: Any) -> None:
    """Add a fault, and print its ID."""
    with _connected(Faults, kubeconfig) as control:
        number = control.add(kind, **fields)
    click.echo(number)


@faults.command(name="list", epilog="Example: `kvstore kube faults list`")
@_kubeconfig
def list_faults(*, kubeconfig: Path) -> None:
    """Print each fault as a line of JSON, with how often it has hit."""
    with _connected(Faults, kubeconfig) as control:
        found = control.list()
    for fault in found:
        click.echo(json.dumps(fault))


@faults.command(epilog="Example: `kvstore kube faults clear`")
@click.argument("ids", nargs=-1, type=int)
@_kubeconfig
def clear(*, ids: tuple[int, ...], kubeconfig: Path) -> None:
    """Remove the faults with these IDs, or all."""
    with _connected(Faults, kubeconfig) as control:
        for number in ids:
            control.remove(number)
        if not ids:
            control.clear()
