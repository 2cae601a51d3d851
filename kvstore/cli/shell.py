"""`kvstore shell`: browses keys like a file system, with completion and kvstorectl's commands."""

import os
import shlex
import sys
from collections.abc import Callable, Iterator, Sequence
from inspect import signature
from itertools import islice
from pathlib import Path
from typing import TYPE_CHECKING, Final

import click

from kvstore.base.errors import KvstoreError, PermissionDenied, RpcError
from kvstore.base.key_range import KeyRange
from kvstore.ctl.connecting import click_error, connection_options, session_of
from kvstore.ctl.failure import Stop
from kvstore.ctl.hints import hint_for
from kvstore.ctl.output.terminal import print_status, unescaped, visible
from kvstore.ctl.paths import Child, as_folder, children, resolved
from kvstore.ctl.session import text_of
from kvstore.local import extras

if TYPE_CHECKING:
    from prompt_toolkit.completion import Completion
    from prompt_toolkit.document import Document
    from prompt_toolkit.history import History

    from kvstore.client import Client
    from kvstore.client.settings import Settings

_SHOWN_MAX = 1000
_VALUE_SHOWN_MAX = 16 * 1024
_COMPLETED_MAX = 100
_COMPLETION_S = 1.0
_ARGUMENTS: Final = {
    "ls": "[FOLDER]",
    "cd": "[FOLDER]",
    "pwd": "",
    "get": "KEY",
    "set": "KEY VALUE",
    "rm": "KEY",
    "watch": "[KEY or FOLDER/]",
    "help": "",
}
"""The built-in commands, and the synopsis of their arguments."""
_WITH_FLAGS: Final = {"get", "watch"}
"""Built-in commands that run as the kvstorectl command of the same name when given flags."""


class Shell:
    """The current folder, and the built-in commands that resolve keys relative to it."""

    def __init__(
        self, client: "Client", flags: Sequence[str], *, user: str = "", is_script: bool = False
    ) -> None:
        """Start at the root.

        Args:
            client: the client for the built-in commands.
            flags: passed to every kvstorectl command.
            user: the user that `client` authenticates as, if known.
            is_script: whether the input is a script, which cannot correct an ambiguous command.
        """
        self._user = user
        self._is_script = is_script
        self.client = client
        self.folder = b""
        self._flags = flags
        self.commands: dict[str, Callable[..., None]] = {
            name: getattr(self, name) for name in _ARGUMENTS
        }

    def run(self, line: str) -> None:
        """Run one command line, printing any error."""
        try:
            name, *words = shlex.split(line)
        except ValueError as error:
            print_status(f"Error: {error}")
            return
        command = self.commands.get(name)
        if command is None or (name in _WITH_FLAGS and any(word[:1] == "-" for word in words)):
            self._run_kvstorectl([name, *words])
            return
        try:
            signature(command).bind(*words)
        except TypeError:
            print_status(f"Usage: {name} {_ARGUMENTS[name]}".rstrip())
            return
        try:
            command(*words)
        except RpcError as error:
            print_status(f"Error: {text_of(error)}")
            if hint := hint_for(error.message):
                print_status(f"Hint: {hint}")
        except KvstoreError as error:
            print_status(f"Error: {error}")
        except KeyboardInterrupt:
            print_status("")

    def _run_kvstorectl(self, words: Sequence[str]) -> None:
        from kvstore.cli.shell_keys import in_folder
        from kvstore.ctl.commands import run

        line = in_folder(self.folder, words)
        if line.is_unsafe and not self._is_script:
            print_status(f"Error: {line.warning}")
            return
        if line.warning:
            print_status(f"Warning: {line.warning}")
        run([*self._flags, *line.words])

    def ls(self, path: str = "") -> None:
        """List the keys and folders in a folder."""
        folder = self._folder(path)
        entries = self._children(self.client, folder, limit=_SHOWN_MAX + 1)
        if path and not entries:
            print_status(f"no keys under {_shown(folder)}")
        for child in entries[:_SHOWN_MAX]:
            click.secho(visible(child.name), fg="blue" if child.is_folder else None)
        if len(entries) > _SHOWN_MAX:
            print_status(f"(only the first {_SHOWN_MAX} entries are shown)")

    def cd(self, path: str = "") -> None:
        """Change to a folder, or to the root."""
        folder = self._folder(path) if path else b""
        if folder and not self._children(self.client, folder, limit=1):
            print_status(f"no keys under {_shown(folder)}")
            return
        self.folder = folder

    def pwd(self) -> None:
        """Print the current folder."""
        click.echo(_shown(self.folder))

    def get(self, key: str) -> None:
        """Print the value of a key."""
        kv = self.client.get(self._key_to_read(key))
        if kv is None:
            print_status("no such key")
            return
        for line in kv.value[:_VALUE_SHOWN_MAX].split(b"\n"):
            click.echo(visible(line))
        if len(kv.value) > _VALUE_SHOWN_MAX:
            print_status(f"(truncated; `get --print-value-only` prints all {len(kv.value)} bytes)")

    def set(self, key: str, value: str) -> None:
        """Set the value of a key, which keeps its lease."""
        from kvstore.client import KeyNotFound, Put

        name, content = self._key_to_write(key), os.fsencode(value)
        try:
            self.client.txn(success=[Put(name, content, keep_lease=True)])
        except KeyNotFound:
            self.client.put(name, content)

    def rm(self, key: str) -> None:
        """Delete a key."""
        if not self.client.delete(self._key_to_write(key)).deleted:
            print_status("no such key")

    def watch(self, path: str = "") -> None:
        """Print changes until Ctrl-C."""
        from kvstore.client import EVERYTHING, prefix

        wanted = self._key_to_read(path)
        is_folder = not wanted or wanted.endswith(b"/")
        keys = wanted if not is_folder else prefix(wanted) if wanted else EVERYTHING
        print_status("press Ctrl-C to stop")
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
        click.echo(f"  {'exit, or Ctrl-D':24}Exit the shell.")
        click.echo("All kvstorectl commands work too. They take full keys, as do `get` and `watch`")
        click.echo("with a flag; ./NAME is a key in the current folder: `history ./size`.")

    def _folder(self, path: str) -> bytes:
        return as_folder(self._located(self.client, path))

    def _located(self, client: "Client", path: str) -> bytes:
        """Resolve `path`. A leading slash is the root, unless stored keys start like `path`."""
        key = resolved(self.folder, path)
        if not path.startswith("/"):
            return key
        top = key[1:].partition(b"/")[0]
        if self._has(client, b"/" + top) or (top and not self._has(client, top)):
            return key
        return key[1:]

    def _has(self, client: "Client", name: bytes) -> bool:
        """Whether the user can see a key or a folder with this full name."""
        if self._children(client, as_folder(name), limit=1, may_be_denied=True):
            return True
        try:
            return client.range(name, count_only=True).count > 0
        except PermissionDenied:
            return False

    def _key_to_read(self, path: str) -> bytes:
        key = self._located(self.client, path)
        if key and key != resolved(self.folder, path):
            print_status(f"({visible(key)}, without the leading slash)")
        return key

    def _key_to_write(self, path: str) -> bytes:
        """Resolve `path` literally: which key is written must not depend on the other keys."""
        key = resolved(self.folder, path)
        if (other := self._located(self.client, path)) and other != key:
            print_status(
                f"Warning: the slash is part of the key {visible(key)}; for {visible(other)}, "
                f"write {'../' * self.folder.count(b'/')}{visible(other)}"
            )
        return key

    def _children(
        self,
        client: "Client",
        folder: bytes,
        begun: bytes = b"",
        *,
        limit: int,
        may_be_denied: bool = False,
    ) -> list[Child]:
        """Return the first entries of a folder, or of the parts of it that the user may read.

        Raises:
            PermissionDenied: the user can see nothing in the folder, unless `may_be_denied`.
        """
        try:
            return list(islice(children(client, folder, begun), limit))
        except PermissionDenied:
            allowed = _readable_ranges(client, self._user)
            entries = list(islice(children(client, folder, begun, allowed), limit))
            if entries or may_be_denied:
                return entries
            raise

    def completions(self, text: str) -> Iterator[tuple[str, int]]:
        """Yield completions for the last word of `text`, each with the length that it replaces."""
        start, begun = _last_word(text)
        if not text[:start].strip():
            from kvstore.ctl.commands import root

            known = {*self.commands, "exit", *root.list_commands(click.Context(root))}
            yield from ((name, len(begun)) for name in sorted(known) if name.startswith(begun))
            return
        command = text.split(maxsplit=1)[0]
        is_ours = command in self.commands
        path, slash, name = begun.rpartition("/")
        is_relative = is_ours or begun.startswith(("./", "../"))
        client = self.client.within(_COMPLETION_S)
        try:
            folder = self._located(client, path + slash) if is_relative else unescaped(path + slash)
            for child in self._children(client, folder, unescaped(name), limit=_COMPLETED_MAX):
                shown = visible(child.name)
                if command == "cd" and not child.is_folder:
                    continue
                if is_ours or unescaped(shown) == os.fsencode(
                    shown
                ):  # kvstorectl does not unescape
                    yield shlex.quote(path + slash + shown), len(text) - start
        except KvstoreError:
            return  # running the command will report the error


def _shown(folder: bytes) -> str:
    """Return a folder's name. The folder of the keys that start with a slash is not the root."""
    return "'/'" if folder == b"/" else visible(folder) or "/"


def _readable_ranges(client: "Client", user: str) -> list[KeyRange]:
    """Return the key ranges that the roles of `user` may read."""
    roles = client.user_get(user).roles if user else ()
    return [
        permission.keys
        if isinstance(permission.keys, KeyRange)
        else KeyRange.single(permission.keys)
        for role in roles
        for permission in client.role_get(role).permissions
        if permission.access != "write"
    ]


def _user_of(settings: "Settings") -> str:
    """Return the name that the server knows the user by; empty if there is none."""
    if settings.token:
        import jwt

        try:  # the server verifies the token; this name only selects whose roles to ask for
            claims = jwt.decode(settings.token, options={"verify_signature": False})
        except jwt.InvalidTokenError:
            return ""  # an opaque token
        return str(claims.get("username", ""))
    if settings.user or not settings.certificate_file:
        return settings.user
    from cryptography import x509

    certificate = x509.load_pem_x509_certificate(Path(settings.certificate_file).read_bytes())
    names = certificate.subject.get_attributes_for_oid(x509.NameOID.COMMON_NAME)
    return str(names[-1].value) if names else ""


def _last_word(text: str) -> tuple[int, str]:
    """Return the offset and unquoted text of a line's last word, whose quote may be unclosed."""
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
    except ValueError:  # a trailing backslash
        return start, text[start:]


@connection_options
@click.command(epilog="Example: `kvstore shell --endpoints 127.0.0.1:2379`")
def shell(**flags: str | None) -> None:
    """Browse keys as folders in an interactive shell, with tab completion."""
    extras.require("shell")
    from prompt_toolkit import PromptSession
    from prompt_toolkit.completion import Completer, Completion

    session = session_of(flags)
    given = {**flags, "user": session.settings.user, "password": session.settings.password}
    try:
        with session.client() as client:
            client.status()  # fail early on a wrong address
            place = Shell(
                client,
                [f"--{name}={text}" for name, text in given.items() if text],
                user=_user_of(session.settings),
                is_script=not sys.stdin.isatty(),
            )

            class Keys(Completer):
                def get_completions(
                    self, document: "Document", event: object
                ) -> "Iterator[Completion]":
                    del event
                    for text, replaced in place.completions(document.text_before_cursor):
                        yield Completion(text, -replaced)

            prompt_session: PromptSession[str] = PromptSession(
                history=_history(),
                completer=Keys(),
                complete_in_thread=True,
                complete_while_typing=False,
            )
            click.echo("`help` lists the commands; Tab completes commands and keys")
            while True:
                try:
                    line = prompt_session.prompt(f"{_shown(place.folder)}> ").strip()
                except KeyboardInterrupt:
                    continue
                except EOFError:
                    return
                if line in {"exit", "quit"}:
                    return
                if line:
                    place.run(line)
    except Stop as stop:
        raise click_error(stop) from stop


def _history() -> "History":
    """Return the command history, in a file with mode 0600 if the home directory allows."""
    from prompt_toolkit.history import FileHistory, InMemoryHistory

    home = os.environ.get("XDG_STATE_HOME")
    file = (Path(home) if home else Path("~/.local/state").expanduser()) / "kvstore" / "shell"
    try:
        file.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        file.touch(mode=0o600)
    except OSError as problem:
        click.echo(f"commands are not saved for the next shell: {problem}", err=True)
        return InMemoryHistory()
    return FileHistory(str(file))
