"""`python -m bench`: the commands of `kvstore bench`, and those that need this repository."""

import sys
from importlib import import_module

import click

from bench import SCRIPTS
from bench.page.command import page, publish
from kvstore_bench.cli import bench


def _script(name: str, module: str, summary: str) -> click.Command:
    """Return a command that leaves all its arguments, even `--help`, to a module's `main`."""

    @click.command(
        name,
        short_help=summary,
        add_help_option=False,
        context_settings={"ignore_unknown_options": True},
    )
    @click.argument("arguments", nargs=-1, type=click.UNPROCESSED)
    def command(arguments: tuple[str, ...]) -> None:
        sys.exit(import_module(f"bench.{module}").main(arguments))

    return command


main = type(bench)(
    callback=bench.callback,
    help=bench.help,
    commands=[
        *bench.commands.values(),
        page,
        publish,
        *(_script(name, *script) for name, script in SCRIPTS.items()),
    ],
)

if __name__ == "__main__":
    main(prog_name="python -m bench")
