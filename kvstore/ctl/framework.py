"""click classes that parse command lines, and report usage errors, as etcdctl does.

Global flags may appear anywhere, and Boolean flags accept `--flag=true` and `--flag=false`.
"""

import functools
import re
from collections.abc import Callable, Container, Mapping, Sequence

import click

from kvstore.base import go_values
from kvstore.base.client_flags import BOOLEANS, CONTEXT_HELP, STRINGS
from kvstore.ctl.go_text import integer
from kvstore.ctl.session import Session, write
from kvstore.ctl.settings import settings_from

_SHORT = {"write-out": ["-w"], "discovery-srv": ["-d"]}
_REPEATED = frozenset(("endpoints",))
"""Repeatable flags, whose values accumulate."""
_HELP = frozenset(("-h", "--help"))
_SIMILARITY_MIN = 0.7
_SIMILARITY_SPREAD = 0.15
"""A name that is this much less similar than the best one is not suggested."""
"""The minimum similarity for a suggestion.

It allows one extra or missing letter in a short name.
"""
_SHORT_FLAG = re.compile("-[a-z]")
SETTINGS = {"help_option_names": sorted(_HELP)}
Command = Callable[..., None]
_AFTER_DASHES = "kvstore.ctl.after_dashes"


def integer_option(
    name: str, text: str, *, default: int = 0, least: int | None = None
) -> Callable[[Command], Command]:
    """Return a decorator that adds an integer flag with Go's syntax and error messages."""

    def number(context: click.Context, _parameter: click.Parameter, value: str) -> int:
        why = ""
        try:
            parsed = integer(value)
        except ValueError as error:
            why = str(error)
        else:
            if least is None or parsed >= least:
                return parsed
            why = f"must be at least {least}"
        raise click.UsageError(f'invalid argument "{value}" for "{name}" flag: {why}', context)

    return click.option(name, default=str(default), callback=number, metavar="INTEGER", help=text)


def after_dashes(context: click.Context) -> Sequence[str] | None:
    """Return the arguments after the first `--`; None if there is no `--`."""
    words: Sequence[str] | None = context.meta[_AFTER_DASHES]
    return words


def _remember(context: click.Context, parameter: click.Parameter, value: object) -> None:
    """Store a global flag in the root context, wherever it appeared on the command line."""
    assert parameter.name is not None
    source = context.get_parameter_source(parameter.name)
    if source is click.core.ParameterSource.COMMANDLINE:
        given = ",".join(value) if isinstance(value, tuple) else value
        context.find_root().ensure_object(dict)[parameter.opts[-1].removeprefix("--")] = given


@functools.cache  # shared, because building them for every command slows the start
def global_options(*, hidden: bool = True) -> Sequence[click.Parameter]:
    """Return the flags that every command takes; `kvstorectl options` shows them."""
    strings = [
        click.Option(
            [*_SHORT.get(name, ()), f"--{name}"],
            help=text,
            expose_value=False,
            callback=_remember,
            metavar=default or "TEXT",
            multiple=name in _REPEATED,
            hidden=hidden,
        )
        for name, (default, text) in {"context": ("NAME", CONTEXT_HELP), **STRINGS}.items()
    ]
    booleans = [
        click.Option(
            [f"--{name}/--no-{name}"],
            help=text,
            expose_value=False,
            callback=_remember,
            hidden=hidden,
        )
        for name, (_, text) in BOOLEANS.items()
    ]
    return (*strings, *booleans)


class _HelpWithExamples(click.Command):
    """Formats help with argument names, the command's own flags, and examples."""

    def collect_usage_pieces(self, ctx: click.Context) -> list[str]:
        """Return the flags and arguments of the usage line; some commands have no arguments."""
        return [piece for piece in super().collect_usage_pieces(ctx) if piece]

    def format_epilog(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        """Write the examples, one per line, and a pointer to the global flags."""
        root = ctx.find_root().info_name
        if self.epilog:
            with formatter.section("Examples"):
                for line in self.epilog.splitlines():
                    formatter.write(f"{'':>{formatter.current_indent}}{root} {line}\n")
        formatter.write_paragraph()
        formatter.write(f"`{root} options` lists the global flags.\n")


class GoCommand(_HelpWithExamples):
    """A command that also accepts the global flags and the `--flag=false` syntax.

    Its `epilog` holds examples, one per line, without the program name.
    """

    def __init__(self, *args: object, **named: object) -> None:
        super().__init__(*args, **named)  # type: ignore[arg-type]  # click's own signature
        self.params.extend(global_options())
        self.context_settings = {**SETTINGS, **self.context_settings}

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        """Turn `--flag=true` and `--flag=false` into click's form, and parse."""
        ctx.meta[_AFTER_DASHES] = args[args.index("--") + 1 :] if "--" in args else None
        try:
            return super().parse_args(ctx, list(_without_truth_values(args, _flags(self))))
        except click.UsageError as error:
            error.ctx = error.ctx or ctx  # click does not always set the context
            raise


class CommandRunner(GoCommand):
    """A command that takes a name and, optionally, a child command to run.

    Flags before the child command are parsed. Later ones are passed on, with or without a `--`.
    """

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        """Insert `--` before the child command, and parse."""
        switches = _flags(self)
        name = _first_word(args, switches)
        begin = name + 1 + _first_word(args[name + 1 :], switches)
        if name < len(args) and args[name] != "--" and begin < len(args) and args[begin] != "--":
            args = [*args[:begin], "--", *args[begin:]]
        return super().parse_args(ctx, args)


class GoGroup(_HelpWithExamples, click.Group):
    """A group of `GoCommand`s. Flags may precede the subcommand, which may be abbreviated."""

    command_class = GoCommand
    group_class = type

    def __init__(self, *args: object, **named: object) -> None:
        super().__init__(*args, **named)  # type: ignore[arg-type]  # click's own signature
        self.params.extend(global_options())
        self.context_settings = {**SETTINGS, **self.context_settings}

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        """Move the command's name to the front, so that the command parses all flags."""
        return super().parse_args(ctx, _command_first(args, _flags(self)))

    def resolve_command(
        self, ctx: click.Context, args: list[str]
    ) -> tuple[str | None, click.Command | None, list[str]]:
        """Resolve a command by its name or by a unique prefix."""
        begun = [name for name in self.abbreviable(ctx) if name.startswith(args[0])]
        if args[0] not in begun and len(begun) == 1:
            args = [begun[0], *args[1:]]
        if self.get_command(ctx, args[0]) is None:
            if ctx.parent is None:
                raise UnknownCommand(args[0], ctx, self.list_commands(ctx))
            return args[0], self._help_instead(args[0], ctx), args
        return super().resolve_command(ctx, args)

    def abbreviable(self, ctx: click.Context) -> list[str]:
        """Return the commands whose names may be abbreviated."""
        return self.list_commands(ctx)

    def _help_instead(self, unknown: str, group: click.Context) -> click.Command:
        """Return a stand-in for an unknown subcommand that prints the group's help."""

        def show() -> None:
            click.echo(f'unknown command "{unknown}" for "{group.command_path}"', err=True)
            write(group.get_help())

        return click.Command(unknown, callback=show, context_settings=_TAKES_ANYTHING)


_TAKES_ANYTHING = {"ignore_unknown_options": True, "allow_extra_args": True}


def _first_word(args: Sequence[str], switches: Container[str]) -> int:
    """Return the index of the first positional argument or `--`.

    As in etcdctl, an unknown flag is assumed to take a value.
    """
    position = 0
    while position < len(args) and args[position].startswith("-") and args[position] != "--":
        word = args[position]
        has_value = "=" not in word and word not in switches and word not in _HELP
        position += 1 + has_value
    return min(position, len(args))


def _command_first(args: Sequence[str], switches: Container[str]) -> list[str]:
    """Move the first positional argument to the front."""
    position = _first_word(args, switches)
    if args[position : position + 1] == ["--"]:
        return list(args)
    return [*args[position : position + 1], *args[:position], *args[position + 1 :]]


def _flags(command: click.Command) -> dict[str, str | None]:
    """Map each Boolean flag to its negation, or to None if it has none."""
    return {
        name: next(iter(parameter.secondary_opts), None)
        for parameter in command.params
        if isinstance(parameter, click.Option) and parameter.is_flag
        for name in parameter.opts
    }


def _without_truth_values(args: Sequence[str], flags: Mapping[str, str | None]) -> Sequence[str]:
    result: list[str] = []
    for position, argument in enumerate(args):
        if argument == "--":
            return [*result, *args[position:]]
        name, separator, value = argument.partition("=")
        if separator and name in flags:
            opposite = flags[name]
            try:
                is_on = go_values.boolean(value)
            except ValueError as refusal:
                reason = f'strconv.ParseBool: parsing "{value}": invalid syntax'
                error_message = f'invalid argument "{value}" for "{name}" flag: {reason}'
                raise click.UsageError(error_message) from refusal
            if is_on:
                result.append(name)
            elif opposite is not None:
                result.append(opposite)
        elif separator and _SHORT_FLAG.fullmatch(name):
            result += (name, value)
        else:
            result.append(argument)
    return result


def get_session(context: click.Context) -> Session:
    """Return the session for the running command."""
    return Session(settings_from(context.find_root().ensure_object(dict)))


class UnknownCommand(click.UsageError):
    """The first argument is not the name of a command."""

    def __init__(self, name: str, group: click.Context, known: list[str]) -> None:
        super().__init__(f'unknown command "{name}" for "{group.command_path}"', group)
        self.suggestions = _similar(name, known)


def usage_error_lines(error: click.UsageError) -> list[str]:
    """Format a usage error as etcdctl does, with suggestions and a pointer to --help."""
    path = error.ctx.command_path if error.ctx is not None else "kvstorectl"
    suggestions: list[str] = []
    match error:
        case click.NoSuchOption():
            error_message = _unknown_flag(error.option_name)
            suggestions = _similar(error.option_name, error.possibilities or ())
        case click.BadOptionUsage():
            error_message = f"flag needs an argument: {error.option_name}"
        case UnknownCommand():
            error_message, suggestions = error.message, error.suggestions
        case _:
            error_message = error.message
    lines = [f"Error: {error_message}"]
    if suggestions:
        lines += ["", "Did you mean this?", *(f"\t{name}" for name in suggestions), ""]
    return [*lines, f"Run '{path} --help' for usage."]


def _unknown_flag(name: str) -> str:
    if name.startswith("--"):
        return f"unknown flag: {name}"
    return f"unknown shorthand flag: '{name[1:2]}' in {name}"


def _similar(name: str, known: Sequence[str]) -> list[str]:
    import difflib  # only needed for usage errors

    best = max((difflib.SequenceMatcher(None, word, name).ratio() for word in known), default=0.0)
    cutoff = max(_SIMILARITY_MIN, best - _SIMILARITY_SPREAD)
    return difflib.get_close_matches(name, known, cutoff=cutoff)
