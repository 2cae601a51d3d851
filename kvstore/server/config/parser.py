"""Parses command lines and `ETCD_*` variables by the table of `flags`, and formats the help."""

import textwrap
from collections.abc import Mapping, Sequence
from difflib import get_close_matches
from typing import Any

from kvstore.base.go_values import boolean, duration_s, integer
from kvstore.base.urls import Url, urls
from kvstore.server.config.flags import FLAGS, GROUPS, Flag, Use

_EMPTY_MEANS_DEFAULT = (
    *("auth-token", "auto-compaction-mode", "auto-compaction-retention", "metrics"),
    *("log-format", "log-level", "log-rotation-config-json", "tls-min-version"),
)
"""For these flags etcd accepts an empty value, which deployment templates often produce."""
_HELP_COLUMNS = 100


class FlagError(Exception):
    """The command line is invalid; the message is that of Go's flag package, as in etcd."""


class InvalidDuration(FlagError):
    """A flag's value is not in Go's syntax for durations, which has no days."""


class UnknownFlag(FlagError):
    """The flag does not exist."""

    def __init__(self, name: str) -> None:
        super().__init__(f"flag provided but not defined: -{name}")
        self.meant = next(iter(get_close_matches(name, FLAGS, 1)), None)
        """The most similar flag name, if any."""


class HelpWanted(Exception):
    """`-h` or `--help` was given."""


class FlagValues:
    """The value of every flag: from the command line, from the environment, or its default.

    Values are validated during parsing, so the typed accessors cannot fail.
    """

    def __init__(self, given: Mapping[str, str]) -> None:
        self._given = given

    def is_given(self, name: str) -> bool:
        """Whether the flag was set, even to its default."""
        return name in self._given

    def fields_of(self, part: str) -> dict[str, Any]:
        """Return the fields that flags set in one part of the configuration, with their values."""
        return {
            flag.sets.removeprefix(f"{part}."): flag.check(self.text(flag.name))
            for flag in FLAGS.values()
            if flag.sets.startswith(f"{part}.")
        }

    def text(self, name: str) -> str:
        """Return the value as it was written."""
        return self._given.get(name, FLAGS[name].default)

    def boolean(self, name: str) -> bool:
        """Return the value of a boolean flag."""
        return boolean(self.text(name))

    def integer(self, name: str) -> int:
        """Return the value of a numeric flag."""
        return integer(self.text(name))

    def integer_above_0(self, name: str) -> int:
        """Return the value of a numeric flag for which 0 means the default, as in etcd."""
        return self.integer(name) or integer(FLAGS[name].default)

    def duration_s(self, name: str) -> float:
        """Return the value of a duration flag, in seconds."""
        return duration_s(self.text(name))

    def urls(self, name: str) -> tuple[Url, ...]:
        """Return the value of a flag that lists URLs."""
        return urls(self.text(name))

    def names(self, name: str) -> tuple[str, ...]:
        """Return the items of a comma-separated value."""
        return tuple(filter(None, self.text(name).split(",")))

    def set_by(self, use: Use) -> list[Flag]:
        """Return the flags with this support level that were set, even to their defaults."""
        return [FLAGS[name] for name in self._given if FLAGS[name].use is use]

    def given(self, use: Use) -> list[tuple[Flag, str]]:
        """Return the flags with this support level that differ from their defaults."""
        return [
            (FLAGS[name], text)
            for name, text in self._given.items()
            if FLAGS[name].use is use and not _is_default(FLAGS[name], text)
        ]


def read(arguments: Sequence[str], environment: Mapping[str, str]) -> FlagValues:
    """Parse a command line and the `ETCD_*` variables; flags take precedence.

    Raises:
        FlagError: there is an unknown flag, an invalid value, or a positional argument.
        HelpWanted: `-h` or `--help` was given.
    """
    return FlagValues(_from_environment(environment) | _from_arguments(arguments))


def unknown_variables(environment: Mapping[str, str]) -> list[str]:
    """Return the `ETCD_*` variables that match no flag, or only a legacy one."""
    known = {variable(name) for name, flag in FLAGS.items() if flag.use is not Use.LEGACY}
    return sorted(name for name in environment if name.startswith("ETCD_") and name not in known)


def usage() -> str:
    """Return the help text: every flag, by group."""
    lines = [
        "Usage:",
        "",
        "  kvstored [flags]",
        "    Start a kvstore server, as one member of a cluster.",
        "",
        "  kvstored --version",
        "    Show the version.",
        "",
        "A flag --foo-bar can also be set by the variable ETCD_FOO_BAR; the flag takes precedence.",
    ]
    for title, flags in GROUPS.items():
        lines += ["", f"{title}:"]
        if flags[0].use is Use.USED:
            for flag in flags:
                lines += [f"  --{flag.name} '{flag.default}'", *_wrapped(flag.help, "    ")]
        else:
            lines += _wrapped(", ".join(flag.name for flag in flags), "  ")
    return "\n".join(lines) + "\n"


def _wrapped(text: str, indent: str) -> list[str]:
    return textwrap.wrap(
        text, _HELP_COLUMNS, initial_indent=indent, subsequent_indent=indent, break_on_hyphens=False
    )


def _from_arguments(arguments: Sequence[str]) -> dict[str, str]:
    """Parse flags as Go's flag package does: one dash or two, `=value` or the next argument."""
    given: dict[str, str] = {}
    named: dict[str, str] = {}
    rest = list(arguments)
    while rest:
        word = rest.pop(0)
        if not word.startswith("-") or word in ("-", "--"):
            raise FlagError(f"'{rest[0] if word == '--' and rest else word}' is not a valid flag")
        name, equals, value = word.removeprefix("-").removeprefix("-").partition("=")
        if name in ("h", "help"):
            raise HelpWanted
        flag = FLAGS.get(name)
        if flag is None:
            raise UnknownFlag(name)
        if not equals:
            if flag.is_boolean:
                value = "true"
            elif rest:
                value = rest.pop(0)
            else:
                raise FlagError(f"flag needs an argument: -{name}")
        if named.setdefault(flag.name, name) != name:
            both = f"both --{named[flag.name]} and --{name} flags are set. "
            raise FlagError(f"{both}Use only --{flag.name}")
        if not value and name in _EMPTY_MEANS_DEFAULT:
            value = flag.default
        check_value(flag, name, value)
        given[flag.name] = value
    return given


def _from_environment(environment: Mapping[str, str]) -> dict[str, str]:
    given: dict[str, str] = {}
    for name, flag in FLAGS.items():
        value = environment.get(variable(name), "")
        if value and flag.use is not Use.LEGACY:  # etcd ignores empty variables
            check_value(flag, name, value)
            given[flag.name] = value
    return given


def variable(name: str) -> str:
    """Return the environment variable that sets a flag."""
    return "ETCD_" + name.upper().replace("-", "_")


def check_value(flag: Flag, name: str, value: str) -> None:
    """Raise FlagError if `value` is invalid for the flag."""
    try:
        flag.check(value)
    except ValueError as error:
        if flag.is_boolean:
            raise FlagError(f'invalid boolean value "{value}" for -{name}: {error}') from None
        kind = InvalidDuration if flag.check is duration_s else FlagError
        raise kind(f'invalid value "{value}" for flag -{name}: {error}') from None


def _is_default(flag: Flag, text: str) -> bool:
    if text == flag.default:
        return True
    return flag.check is not str and flag.check(text) == flag.check(flag.default)
