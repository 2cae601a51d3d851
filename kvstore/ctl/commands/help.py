"""The `help` and `options` commands."""

import click

from kvstore.ctl.framework import GoCommand, global_options
from kvstore.ctl.session import write


@click.command("help", cls=GoCommand, help="Show the help for a command", epilog="help user add")
@click.argument("words", nargs=-1, metavar="[COMMAND]")
@click.pass_context
def help_(context: click.Context, words: tuple[str, ...]) -> None:
    context = context.find_root()
    for word in words:
        command = context.command
        child = command.get_command(context, word) if isinstance(command, click.Group) else None
        if child is None:
            click.echo(f"Unknown help topic [`{' '.join(words)}`]", err=True)
            break  # like etcdctl, show the help of the last known command
        context = click.Context(child, info_name=word, parent=context)
    write(context.get_help())


@click.command(cls=GoCommand, help="List the global flags", epilog="options")
@click.argument("words", nargs=-1, metavar="")
@click.pass_context
def options(context: click.Context, words: tuple[str, ...]) -> None:
    del words  # etcdctl ignores them
    formatter = context.make_formatter()
    shown = [option.get_help_record(context) for option in global_options(hidden=False)]
    with formatter.section("Global flags, accepted anywhere on the command line"):
        formatter.write_dl([record for record in shown if record is not None])
    write(formatter.getvalue().rstrip())
