"""The options that limit and check requests, shared by the API server's two command lines."""

from collections.abc import Callable, Iterable, Mapping
from typing import Any

import click

from kvstore_kube.cli.kube_apiserver_names import ALWAYS_ON, NEVER_ON, OPTIONAL, PLUGINS
from kvstore_kube.kube_api.times import duration_s

_DEFAULT_TIMEOUT_S = 60
"""Also for `--request-timeout=0`, which kube-apiserver accepts."""


def plugin_names(_: click.Context, flag: click.Parameter, values: Iterable[str]) -> frozenset[str]:
    """Convert the values of an option that lists admission plugins."""
    names = [name for value in values for name in value.split(",") if name]
    for name in names:
        if name not in PLUGINS | OPTIONAL | ALWAYS_ON | NEVER_ON:
            raise click.UsageError(f'{flag.opts[0].removeprefix("--")} plugin "{name}" is unknown')
    return frozenset(names)


def options(command: Callable[..., None]) -> Callable[..., None]:
    """Add the options to a command."""
    command = click.option(
        "--request-timeout",
        type=duration_s,
        metavar="DURATION",
        default=f"{_DEFAULT_TIMEOUT_S}s",
        show_default=True,
        help="Longest that a request may take. Watches, logs, exec and proxies are exempt.",
    )(command)
    return click.option(
        "--enable-admission-plugins",
        multiple=True,
        callback=plugin_names,
        help="Comma-separated admission plugins to enable in addition to the default ones:"
        f" {', '.join(sorted(OPTIONAL))}.",
    )(command)


def settings(flags: Mapping[str, Any]) -> dict[str, Any]:
    """Return the arguments of `Config` that the options set; warn of plugins that we lack."""
    for name in sorted(flags["enable_admission_plugins"] & NEVER_ON):
        # Not an error, since command lines that were written for kube-apiserver must start.
        click.echo(
            f"WARNING: the admission plugin {name} is not implemented. This server does NOT"
            " reject or change the requests that the plugin would.",
            err=True,
        )
    return {
        "request_timeout_s": flags["request_timeout"] or _DEFAULT_TIMEOUT_S,
        "enabled_plugins": flags["enable_admission_plugins"],
    }
