"""`kvstore shell`: keys as folders, with completion, and every command of kvstorectl."""

import os
import shlex
from collections.abc import Callable, Iterator, Sequence
from inspect import signature
from itertools import islice
from pathlib import Path
from typing import TYPE_CHECKING, Final

import click

from kvstore.base.errors import KvstoreError, RpcError
from kvstore.ctl.connecting import complaint, connection_options, session_of
from kvstore.ctl.failure import Stop
from kvstore.ctl.hints import hint_for
from kvstore.ctl.output.terminal import meant, say, visible
from kvstore.ctl.paths import as_folder, children, resolved
from kvstore.ctl.session import text_of

if TYPE_CHECKING:
    from prompt_toolkit.completion import Completion
    from prompt_toolkit.document import Document

    from kvstore.client import Client

_SHOWN_MAX = 1000
_VALUE_SHOWN_MAX = 16 * 1024
_COMPLETED_MAX = 100
_COMPLETION_S = 1.0
_ARGUMENTS: Final = {
    "ls": "[FOLDER]",
    "cd": "[FOLDER]",
    "get": "KEY",
    "set": "KEY VALUE",
    "rm": "KEY",
    "watch": "[KEY or FOLDER/]",
    "help": "",
}
"""The shell's own commands."""
_WITH_FLAGS: Final = {"get", "watch"}
"""Those that kvstorectl has too: with flags, they are kvstorectl's."""


class Shell:
    """One person's place in the store, and the commands that know it."""

    def __init__(self, client: "Client", flags: Sequence[str]) -> None:
        """`flags` go before every command of kvstorectl."""
        self.client = client
        self.folder = b""
        self._flags = flags
        self.commands: dict[str, Callable[..., None]] = {
            name: getattr(self, name) for name in _ARGUMENTS
        }

    def run(self, line: str) -> None:
        """Carry out a line; what is wrong with it is said."""
        try:
            name, *words = shlex.split(line)
        except ValueError as error:
            say(f"Error: {error}")
            return
        command = self.commands.get(name)
        if command is None or (name in _WITH_FLAGS and any(word[:1] == "-" for word in words)):
            from kvstore.ctl.commands import run

            run([*self._flags, name, *words])
            return
        try:
            signature(command).bind(*words)
        except TypeError:
            say(f"Usage: {name} {_ARGUMENTS[name]}".rstrip())
            return
        try:
            command(*words)
        except RpcError as error:
            say(f"Error: {text_of(error)}")
            if hint := hint_for(error.message):
                say(f"Hint: {hint}")
        except KvstoreError as error:
            say(f"Error: {error}")
        except KeyboardInterrupt:
            say("")

    def ls(self, path: str = "") -> None:
        """List keys, and folders of keys."""
        found = list(islice(children(self.client, self._folder(path)), _SHOWN_MAX + 1))
        for child in found[:_SHOWN_MAX]:
            click.secho(visible(child.name), fg="blue" if child.is_folder else None)
        if len(found) > _SHOWN_MAX:
            say(f"and more: only the first {_SHOWN_MAX} are shown")

    def cd(self, path: str = "") -> None:
        """Go to a folder; without one, to the top."""
        folder = self._folder(path) if path else b""
        if folder and next(children(self.client, folder), None) is None:
            say(f"there are no keys below {visible(folder)}")
            return
        self.folder = folder

    def get(self, key: str) -> None:
        """Show a value."""
        found = self.client.get(resolved(self.folder, key))
        if found is None:
            say("there is no such key")
            return
        for line in found.value[:_VALUE_SHOWN_MAX].split(b"\n"):
            click.echo(visible(line))
        if len(found.value) > _VALUE_SHOWN_MAX:
            say(f"{len(found.value)} bytes in all: `get --print-value-only` shows them")

    def set(self, key: str, value: str) -> None:
        """Put a value."""
        self.client.put(resolved(self.folder, key), os.fsencode(value))

    def rm(self, key: str) -> None:
        """Delete a key."""
        if not self.client.delete(resolved(self.folder, key)).deleted:
            say("there is no such key")

    def watch(self, path: str = "") -> None:
        """Show changes until Ctrl-C."""
        from kvstore.client import EVERYTHING, prefix

        wanted = resolved(self.folder, path)
        is_folder = not wanted or wanted.endswith(b"/")
        keys = wanted if not is_folder else prefix(wanted) if wanted else EVERYTHING
        say("Ctrl-C ends it")
        with self.client.watch(keys) as events:
            for event in events:
                key = visible(event.kv.key)
                if event.is_delete:
                    click.secho(f"- {key}", fg="red")
                else:
                    click.secho(f"+ {key}  {visible(event.kv.value)}", fg="green")

    def help(self) -> None:
        """List the commands."""
        for name, arguments in _ARGUMENTS.items():
            click.echo(f"  {name + ' ' + arguments:24}{self.commands[name].__doc__}")
        click.echo(f"  {'exit, or Ctrl-D':24}Leave.")
        click.echo("Every command of kvstorectl works, too, with whole keys: `get app/ --prefix`.")

    def _folder(self, path: str) -> bytes:
        return as_folder(resolved(self.folder, path))

    def completions(self, text: str) -> Iterator[tuple[str, int]]:
        """Yield what the last word of `text` may become, and how many characters that replaces."""
        start, begun = _last_word(text)
        if not text[:start].strip():
            from kvstore.ctl.commands import root

            known = {*self.commands, "exit", *root.list_commands(click.Context(root))}
            yield from ((name, len(begun)) for name in sorted(known) if name.startswith(begun))
            return
        command = text.split(maxsplit=1)[0]
        is_ours = command in self.commands
        path, slash, name = begun.rpartition("/")
        folder = resolved(self.folder if is_ours else b"", path + slash)
        client = self.client.within(_COMPLETION_S)
        try:
            for child in islice(children(client, folder, meant(name)), _COMPLETED_MAX):
                shown = visible(child.name)
                if command == "cd" and not child.is_folder:
                    continue
                if is_ours or meant(shown) == os.fsencode(shown):  # kvstorectl reads no escapes
                    yield shlex.quote(path + slash + shown), len(text) - start
        except KvstoreError:
            return  # the command itself will say what is wrong


def _last_word(text: str) -> tuple[int, str]:
    """Return where the last word of a line begins, and what it says; a quote may still be open."""
    start, quote = 0, ""
    for place, letter in enumerate(text):
        if quote:
            quote = "" if letter == quote else quote
        elif letter in "'\"":
            quote = letter
        elif letter == " ":
            start = place + 1
    try:
        return start, "".join(shlex.split(text[start:] + quote))
    except ValueError:  # it ends with a backslash
        return start, text[start:]


@connection_options
@click.command(epilog="Example: `kvstore shell --endpoints 127.0.0.1:2379`")
def shell(**flags: str | None) -> None:
    """Walk through the keys as through folders; Tab completes commands and keys."""
    try:
        from prompt_toolkit import PromptSession
        from prompt_toolkit.completion import Completer, Completion
        from prompt_toolkit.history import FileHistory
    except ImportError as missing:
        raise click.ClickException(
            "the shell needs prompt-toolkit: pip install prompt-toolkit"
        ) from missing

    running = session_of(flags)
    given = {**flags, "user": running.settings.user, "password": running.settings.password}
    try:
        with running.client() as client:
            client.status()  # a wrong address ends it here
            place = Shell(client, [f"--{name}={text}" for name, text in given.items() if text])

            class Keys(Completer):
                def get_completions(
                    self, document: "Document", event: object
                ) -> "Iterator[Completion]":
                    del event
                    for text, replaced in place.completions(document.text_before_cursor):
                        yield Completion(text, -replaced)

            session: PromptSession[str] = PromptSession(
                history=FileHistory(str(_history_file())),
                completer=Keys(),
                complete_in_thread=True,
                complete_while_typing=False,
            )
            click.echo("`help` lists the commands; Tab completes them, and keys")
            while True:
                try:
                    line = session.prompt(f"{visible(place.folder) or '/'}> ").strip()
                except KeyboardInterrupt:
                    continue
                except EOFError:
                    return
                if line in {"exit", "quit"}:
                    return
                if line:
                    place.run(line)
    except Stop as stop:
        raise complaint(stop) from stop


def _history_file() -> Path:
    """Return where typed lines are kept, readable for this user only."""
    home = os.environ.get("XDG_STATE_HOME")
    file = (Path(home) if home else Path("~/.local/state").expanduser()) / "kvstore" / "shell"
    file.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
    file.touch(mode=0o600)
    return file
