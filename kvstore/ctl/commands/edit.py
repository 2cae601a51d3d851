"""edit: a value in the editor, written back only if nobody changed it meanwhile."""

import os
import shlex
import subprocess
import tempfile
from pathlib import Path

import click

from kvstore.base.errors import RpcError
from kvstore.ctl.failure import Exit, Stop, text_of_file
from kvstore.ctl.framework import GoCommand, session
from kvstore.ctl.output.terminal import say, visible
from kvstore.ctl.session import write

_NAME_MAX = 40


@click.command(
    cls=GoCommand,
    help="""Opens a value in your editor ($VISUAL, $EDITOR or vi), and puts what you save.

    If somebody changes the key meanwhile, nothing is put, and your text is kept in a file. A key
    that is not there is created. Its lease stays.
    """,
    epilog="edit app/config.yaml",
)
@click.argument("name", metavar="KEY")
@click.pass_context
def edit(context: click.Context, name: str) -> None:
    from kvstore.client import ModRevision, Put

    running = session(context)
    key = os.fsencode(name)
    with running.client() as client:
        seen = client.get(key)
        before = b"" if seen is None else seen.value
        _refuse_what_is_no_text(before)
        file = _file_for(key, before)
        _open_editor(file)
        after = file.read_bytes()
        if after.endswith(b"\n") and not before.endswith(b"\n"):
            after = after[:-1]  # editors end the last line
        if after == before:
            file.unlink()
            say("nothing changed")
            return
        try:
            reply = client.txn(
                compare=[ModRevision(key) == (seen.mod_revision if seen else 0)],
                success=[Put(key, after, lease=seen.lease if seen else 0)],
            )
        except RpcError:
            say(f"your text is kept in {file}")
            raise
    if not reply.succeeded:
        raise Stop(
            Exit.ERROR,
            f"somebody changed {visible(key)} meanwhile, and nothing was put; "
            f"your text is kept in {file}",
        )
    file.unlink()
    write(f"done, revision {reply.header.revision}")


def _refuse_what_is_no_text(value: bytes) -> None:
    try:
        value.decode()
    except UnicodeDecodeError as error:
        raise Stop(
            Exit.BAD_ARGS, "the value is no text; `get --print-value-only` and `put` take any bytes"
        ) from error


def _file_for(key: bytes, value: bytes) -> Path:
    """Return a file that only this user can read, named so that editors know its kind."""
    name = "".join(
        letter if letter.isalnum() or letter in "._-" else "_"
        for letter in visible(key.rpartition(b"/")[2])[-_NAME_MAX:]
    )
    handle, path = tempfile.mkstemp(prefix="kvstore-", suffix=f"-{name}")
    with os.fdopen(handle, "wb") as file:
        file.write(value)
    return Path(path)


def _open_editor(file: Path) -> None:
    editor = os.environ.get("VISUAL") or os.environ.get("EDITOR") or "vi"
    try:
        ended = subprocess.run([*shlex.split(editor), str(file)], check=False)
    except (OSError, ValueError) as problem:
        file.unlink()
        why = text_of_file(problem) if isinstance(problem, OSError) else str(problem)
        raise Stop(Exit.ERROR, f"no editor ({why}): set EDITOR to the one you like") from problem
    if ended.returncode:
        raise Stop(Exit.ERROR, f"{editor} ended with {ended.returncode}; your text is in {file}")
