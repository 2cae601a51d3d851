"""Resolves the values of `--at`, `--from` and `--to` to revisions, and formats their authors."""

from datetime import datetime
from typing import TYPE_CHECKING

from kvstore.ctl.failure import Exit, Stop
from kvstore.ctl.moments import Revision, parsed
from kvstore.ctl.output.terminal import visible
from kvstore.ctl.session import Session

if TYPE_CHECKING:
    from kvstore.client import Author


def revision_at(session: Session, text: str) -> int:
    """Resolve a revision or time argument to a revision; 0 means the current one.

    Raises:
        Stop: the argument is invalid, or its revision is unknown or compacted.
    """
    try:
        wanted = parsed(text, datetime.now().astimezone())
    except ValueError as error:
        raise Stop(Exit.BAD_ARGS, str(error)) from error
    if isinstance(wanted, Revision):
        return wanted.number
    from kvstore.client.errors import TimesNotRecorded
    from kvstore.client.past import time_of

    with session.admin() as client:
        try:
            return client.revision_at(time_of(wanted.unix_ms))
        except TimesNotRecorded as error:
            raise Stop(Exit.BAD_FEATURE, error.message) from error


def author_text(author: "Author | None") -> str:
    """Return the author of a change as one printable line."""
    return "unknown" if author is None else visible(str(author).encode())


def author_fields(author: "Author | None") -> dict[str, str]:
    """Return the author for JSON, with its kind: a user may be named like any other author."""
    return {"author": author_text(author), "author_kind": author.kind if author else "unknown"}
