"""The `edit` command: opens a value in an editor, and saves it with a compare-and-swap."""

import os
import shlex
import subprocess
import sys
import tempfile
from pathlib import Path

import click

from kvstore.base.errors import RpcError
from kvstore.ctl.failure import Exit, Stop, text_of_file
from kvstore.ctl.framework import GoCommand, get_session
from kvstore.ctl.output.terminal import print_status, visible
from kvstore.ctl.session import write

_NAME_MAX = 40


@click.command(
    cls=GoCommand,
    help="Edit a value in $VISUAL, $EDITOR or vi.\n\n"
    "If the key is modified concurrently, nothing is written and your text is kept in "
    "a file. A missing key is created; an existing key keeps its lease.",
    epilog="edit app/config.yaml",
)
@click.argument("name", metavar="KEY")
@click.pass_context
def edit(context: click.Context, name: str) -> None:
    from kvstore.client import ModRevision, Put

    session = get_session(context)
    key = os.fsencode(name)
    with session.client() as client:
        seen = client.get(key)
        before = b"" if seen is None else seen.value
        _require_utf8(before)
        file = _file_for(key, before)
        _open_editor(file)
        after = file.read_bytes()
        if after.endswith(b"\n") and not before.endswith(b"\n"):
            after = after[:-1]  # editors append a final newline
        if after == before:
            file.unlink()
            print_status("nothing changed")
            return
        try:
            reply = client.txn(
                compare=[ModRevision(key) == (seen.mod_revision if seen else 0)],
                success=[Put(key, after, keep_lease=bool(seen and seen.lease))],
            )
        except RpcError:
            print_status(f"your text is kept in {file}")
            raise
    if not reply.succeeded:
        raise Stop(
            Exit.ERROR,
            f"{visible(key)} was modified concurrently, so nothing was written; your text is "
            f"kept in {file}",
        )
    file.unlink()
    write(f"done, revision {reply.header.revision}")


def _require_utf8(value: bytes) -> None:
    try:
        value.decode()
    except UnicodeDecodeError as error:
        raise Stop(
            Exit.BAD_ARGS,
            "the value is not valid UTF-8; use `get --print-value-only` and `put` for binary data",
        ) from error


def _file_for(key: bytes, value: bytes) -> Path:
    """Write `value` to a private temporary file, named after the key for syntax highlighting."""
    name = "".join(
        letter if letter.isalnum() or letter in "._-" else "_"
        for letter in visible(key.rpartition(b"/")[2])[-_NAME_MAX:]
    )
    handle, path = tempfile.mkstemp(prefix="kvstore-", suffix=f"-{name}")
    with os.fdopen(handle, "wb") as file:
        file.write(value)
    return Path(path)


def _open_editor(file: Path) -> None:
    editor = os.environ.get("VISUAL") or os.environ.get("EDITOR")
    if sys.platform == "win32":  # where a backslash is part of a path
        editor = (editor or "notepad").replace("\\", "/")
    editor = editor or "vi"
    try:
        ended = subprocess.run([*shlex.split(editor), str(file)], check=False)
    except (OSError, ValueError) as problem:
        file.unlink()
        why = text_of_file(problem) if isinstance(problem, OSError) else str(problem)
        raise Stop(Exit.ERROR, f"cannot start the editor ({why}); set EDITOR") from problem
    if ended.returncode:
        raise Stop(
            Exit.ERROR, f"{editor} exited with code {ended.returncode}; your text is in {file}"
        )
