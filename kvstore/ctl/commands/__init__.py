"""The command tree, and the mapping from exceptions to exit codes.

Commands are imported on demand from the module that `_SECTIONS` names. The remaining modules are
helpers: `auth` for `users` and `roles`, `txn_grammar` for `transactions`, and `streamed_order` for
`keys`.
"""

import contextlib
import os
import sys
from collections.abc import Sequence
from importlib import import_module

import click

from kvstore.ctl.failure import Exit, Stop, text_of_file
from kvstore.ctl.framework import GoGroup, usage_error_lines

_SECTIONS = {
    "Keys and values": {
        "put": "keys:put",
        "get": "keys:get",
        "del": "keys:delete",
        "txn": "transactions:txn",
        "watch": "watches:watch",
        "lease": "leases:lease",
        "compaction": "keys:compaction",
    },
    "History, files and contexts": {
        "history": "history:history",
        "audit": "audit:audit",
        "diff": "history:diff",
        "revert": "history:revert",
        "edit": "edit:edit",
        "export": "files:export",
        "import": "files:import_",
        "context": "contexts:context",
    },
    "Cluster": {
        "member": "members:member",
        "endpoint": "cluster:endpoint",
        "top": "top:top",
        "alarm": "cluster:alarm",
        "snapshot": "snapshots:snapshot",
        "backup": "backups:backup",
        "du": "usage:du",
        "defrag": "maintenance:defrag",
        "move-leader": "maintenance:move_leader",
        "downgrade": "maintenance:downgrade",
        "cluster-version": "versions:cluster_version",
        "check": "checks:check",
    },
    "Locks and elections": {
        "lock": "locks:lock",
        "elect": "locks:elect",
    },
    "Authentication and RBAC": {
        "auth": "users:auth",
        "user": "users:user",
        "role": "roles:role",
        "limit": "rate_limits:limit",
    },
    "Other commands": {
        "make-mirror": "mirrors:make_mirror",
        "completion": "completions:completion",
        "options": "help:options",
        "help": "help:help_",
        "version": "cluster:version",
    },
}
_SUMMARY = 100
"""The maximum length of a command's summary in the command list."""
_COMMANDS = {name: place for section in _SECTIONS.values() for name, place in section.items()}
_EXTENSIONS = {
    *_SECTIONS["History, files and contexts"],
    "backup",
    "cluster-version",
    "du",
    "limit",
    "top",
}
"""The commands that etcdctl does not have."""


class _Root(GoGroup):
    """The root group. It imports a command's module only when the command is used."""

    def list_commands(self, ctx: click.Context) -> list[str]:
        """Return the command names, without importing their modules."""
        return list(_COMMANDS)

    def get_command(self, ctx: click.Context, cmd_name: str) -> click.Command | None:
        """Import and return a command; None if the name is unknown."""
        if cmd_name not in _COMMANDS:
            return None
        module, _, name = _COMMANDS[cmd_name].partition(":")
        command = getattr(import_module(f"{__name__}.{module}"), name)
        assert isinstance(command, click.Command)
        return command

    def abbreviable(self, ctx: click.Context) -> list[str]:
        """Return only etcdctl's commands, so that abbreviations resolve as they do in etcdctl."""
        return [name for name in self.list_commands(ctx) if name not in _EXTENSIONS]

    def format_commands(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        """Write the command list of the help, grouped into sections."""
        for title, section in _SECTIONS.items():
            commands = [(name, self.get_command(ctx, name)) for name in section]
            with formatter.section(title):
                formatter.write_dl(
                    [
                        (name, command.get_short_help_str(_SUMMARY).removesuffix("."))
                        for name, command in commands
                        if command
                    ]
                )


@click.group(
    cls=_Root,
    name="kvstorectl",
    help="A command line client for kvstore and etcd.",
    epilog="put greeting hello\nget greeting\nput --help",
)
def root() -> None: ...


def run(arguments: Sequence[str]) -> int:  # noqa: PLR0911  # one return per exit code
    """Run a command line; return its exit code."""
    if "_KVSTORECTL_COMPLETE" in os.environ:
        import_module(f"{__name__}.completions")  # registers PowerShell
    try:
        root.main(list(arguments), prog_name="kvstorectl", standalone_mode=False)
        sys.stdout.flush()
    except Stop as stop:
        if stop.message:
            _print_error(stop.message)
        _print_hint(stop.why)
        return stop.code
    except click.exceptions.NoArgsIsHelpError as error:
        click.echo(error.format_message())
        return Exit.OK
    except click.UsageError as error:
        if error.ctx is not None and error.message == "Missing command.":
            click.echo(error.ctx.get_help())
            return Exit.OK
        sys.stdout.flush()
        sys.stderr.write("\n".join(usage_error_lines(error)) + "\n")
        return Exit.ERROR
    except (BrokenPipeError, SystemExit):  # click exits on a broken pipe
        return Exit.IO
    except OSError as problem:
        _print_error(text_of_file(problem))
        return Exit.ERROR
    except (KeyboardInterrupt, click.Abort):
        return 130
    return Exit.OK


def _print_hint(error: str) -> None:
    """Print a hint for the error, if stderr is a terminal."""
    if sys.stderr.isatty():
        from kvstore.ctl.hints import hint_for

        if hint := hint_for(error):
            sys.stderr.write(f"Hint: {hint}\n")


def _print_error(message: str) -> None:
    with contextlib.suppress(BrokenPipeError):
        sys.stdout.flush()
    sys.stderr.write(f"Error: {message}\n")
