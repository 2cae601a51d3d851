"""`kvstore`: the umbrella command. Subcommands are imported on demand, so that help is fast.

Other distributions add subcommands through the entry-point group `kvstore.commands`.
"""

import sys
from importlib import import_module
from importlib.metadata import entry_points

import click

from kvstore.base.platforms import require_unix, use_utf8_streams
from kvstore.base.version import form

GROUP = "kvstore.commands"
BUILT_IN = {
    "chaos": ("kvstore.cli.chaos:chaos", "Inject faults into a cluster and check its consistency."),
    "check": ("kvstore.cli.check:check", "Check a recorded history for consistency violations."),
    "doctor": (
        "kvstore.cli.doctor:doctor",
        "Diagnose disk, clock, port, certificate and member problems.",
    ),
    "local": (
        "kvstore.local.commands:local",
        "Run a cluster on this machine, with one process per member.",
    ),
    "migrate": ("kvstore.cli.migrate:migrate", "Follow a live etcd, and take over from it."),
    "proto": ("kvstore.cli.proto:proto", "Print the directory of the API's .proto files."),
    "shell": ("kvstore.cli.shell:shell", "Browse keys as folders in an interactive shell."),
    "tls": ("kvstore.cli.tls:tls", "Create a private CA and certificates."),
    "top": ("kvstore.cli.top:top", "Monitor the members' status and request rates."),
    "ui": ("kvstore.cli.ui:ui", "Serve the web UI for a kvstore or etcd cluster."),
    "verify": ("kvstore.cli.verify:verify", "Test a running cluster's consistency guarantees."),
}
_FOR_UNIX = frozenset({"bench", "chaos", "doctor", "kube", "local", "migrate", "tls", "ui"})
"""The commands that run servers, or prepare a machine for them."""
_OF_KVSTORECTL = frozenset({"del", "get", "put", "watch"})


class LazyGroup(click.Group):
    """A group that imports a command only when it is used."""

    def list_commands(self, ctx: click.Context) -> list[str]:
        """Return the names of all commands, without importing them."""
        return sorted({*super().list_commands(ctx), *BUILT_IN, *entry_points(group=GROUP).names})

    def get_command(self, ctx: click.Context, cmd_name: str) -> click.Command | None:
        """Import the command."""
        if cmd_name in _FOR_UNIX:
            require_unix(f"`kvstore {cmd_name}`", click.ClickException)
        if cmd_name in BUILT_IN:
            module, _, name = BUILT_IN[cmd_name][0].partition(":")
            return _command(getattr(import_module(module), name), cmd_name)
        for entry_point in entry_points(group=GROUP, name=cmd_name):
            return _command(entry_point.load(), cmd_name)
        if cmd_name in _OF_KVSTORECTL and not ctx.resilient_parsing:
            ctx.fail(f"No such command {cmd_name!r}. Did you mean `kvstorectl {cmd_name}`?")
        return super().get_command(ctx, cmd_name)

    def invoke(self, ctx: click.Context) -> object:
        """Run the command. Report a file error in one line, without a traceback."""
        try:
            return super().invoke(ctx)
        except OSError as error:
            if error.filename is None:
                raise
            raise click.ClickException(f"{error.filename}: {error.strerror}") from error

    def format_commands(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        """List the commands; this imports only those of other distributions."""
        rows = []
        for name in self.list_commands(ctx):
            if sys.platform == "win32" and name in _FOR_UNIX:
                rows.append((name, "Needs WSL 2."))
            elif name in BUILT_IN:
                rows.append((name, BUILT_IN[name][1]))
            elif (command := self.get_command(ctx, name)) is not None:
                rows.append((name, command.get_short_help_str(formatter.width)))
        with formatter.section("Commands"):
            formatter.write_dl(rows)


@click.group(cls=LazyGroup, epilog="Examples: `kvstore local up -n 3`, `kvstore local --help`")
@click.version_option(
    package_name="kvstore-raft",
    prog_name="kvstore",
    message=f"%(prog)s, version %(version)s ({form()})",
)
def main() -> None:
    """A Raft-replicated key-value store with etcd's gRPC v3 API.

    This command has the tools around a cluster. `kvstored` runs a member, and `kvstorectl` reads
    and writes keys and administers the cluster.
    """
    use_utf8_streams()


def _command(loaded: object, name: str) -> click.Command:
    if not isinstance(loaded, click.Command):
        raise click.ClickException(
            f"{name} is registered in {GROUP}, but is not a command: {loaded!r}"
        )
    return loaded


if __name__ == "__main__":
    main()
