"""Finds the keys in a kvstorectl command line, so that `kvstore shell` can relate them to a folder.

kvstorectl's commands take full keys, whereas the shell's own take names in the current folder. In a
folder, `./name` and `../name` are resolved for both, and any other key outside it is reported.
"""

import os
from collections.abc import Iterator, Sequence
from typing import Final, NamedTuple

import click

from kvstore.ctl.commands import root
from kvstore.ctl.output.terminal import visible
from kvstore.ctl.paths import resolved

_KEY_COUNTS: Final = {
    "get": 2, "del": 2, "watch": 2, "put": 1, "history": 1, "diff": 1, "revert": 1, "edit": 1,
    "export": 1, "lock": 1, "elect": 1, "import": 0, "txn": 0,
}  # fmt: skip
"""How many of a command's first arguments are keys or prefixes."""
_WRITERS: Final = frozenset(("put", "del", "revert", "edit", "import"))
_RELATIVE: Final = ("./", "../")


class CommandLine(NamedTuple):
    """A kvstorectl command line, with its relative keys resolved."""

    words: list[str]
    warning: str = ""
    """How the command ignores the current folder, if the user may expect otherwise."""
    is_unsafe: bool = False
    """Whether it would write another key than the shell's own commands do for the same name."""


def in_folder(folder: bytes, words: Sequence[str]) -> CommandLine:
    """Resolve the keys of a command line that was entered in `folder`."""
    result = list(words)
    name, keys = _keys(words) if folder and not {"-h", "--help"} & set(words) else ("", [])
    if name not in _KEY_COUNTS:
        return CommandLine(result)
    if not keys and name in {"diff", "export", "import", "txn"}:
        advice = {"import": ": add --prefix ./", "txn": ""}.get(name, ": add ./")
        return CommandLine(result, f"`{name}` is not limited to {visible(folder)}{advice}")
    outside = []
    for position, start in keys:
        key = words[position][start:]
        if key.startswith(_RELATIVE):
            # kvstorectl does not unescape its arguments.
            full = os.fsdecode(resolved(folder, key.replace("\\", "\\\\")))
            result[position] = words[position][:start] + full
        elif not os.fsencode(key).startswith((folder, b"/")):
            outside.append(visible(os.fsencode(key)))
    if not outside:
        return CommandLine(result)
    key, up = outside[0], "../" * folder.count(b"/")
    warning = (
        f"`{name}` takes full keys, and `{key}` is not in {visible(folder)}: "
        f"write ./{key} for {visible(folder)}{key}, or {up}{key} for {key}"
    )
    return CommandLine(result, warning, is_unsafe=name in _WRITERS)


def _keys(words: Sequence[str]) -> tuple[str, list[tuple[int, int]]]:
    """Return the command's name, and the word and the offset in it of each key."""
    first = next(_positional(words, root), None)
    if first is None:
        return "", []
    try:
        name, command, _ = root.resolve_command(click.Context(root), [words[first]])
    except click.UsageError:
        return "", []  # running the command will report it
    assert name is not None
    assert command is not None
    if name == "import":
        return name, list(_prefix_flags(words))
    if name in {"watch", "lock"} and "--" in words:
        words = words[: words.index("--")]  # a child command follows
    arguments = [position for position in _positional(words, command) if position > first]
    return name, [(position, 0) for position in arguments[: _KEY_COUNTS.get(name, 0)]]


def _prefix_flags(words: Sequence[str]) -> Iterator[tuple[int, int]]:
    for position, word in enumerate(words):
        if word.startswith("--prefix="):
            yield position, len("--prefix=")
        elif word == "--prefix" and position + 1 < len(words):
            yield position + 1, 0


def _positional(words: Sequence[str], command: click.Command) -> Iterator[int]:
    """Yield the positions of the words that are neither flags nor their values."""
    with_value = {
        flag
        for option in command.params
        if isinstance(option, click.Option) and not option.is_flag
        for flag in option.opts
    }
    positions = iter(range(len(words)))
    for position in positions:
        word = words[position]
        if word == "--":
            yield from positions
        elif word in with_value:
            next(positions, None)
        elif word == "-" or not word.startswith("-"):
            yield position
