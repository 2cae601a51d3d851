"""Presents the timeline of a failed run: an excerpt, and files with the whole text and a page."""

import tempfile

from kvstore.simulation.page import page
from kvstore.simulation.timeline import Entry, excerpt, holders


def explained(entries: list[Entry], summary: list[str]) -> str:
    """Return the lines of `summary`, followed by who held what and by an excerpt."""
    held = holders(entries)
    head = "\n".join([*summary, *(["", "Who held what:", *held] if held else [])])
    text_path = _saved("".join(map(_with_site, entries)), ".txt")
    page_path = _saved(page(entries, head), ".html")
    return (
        f"{head}\n\nAs a chart: {page_path}\n"
        f"Timeline, in virtual seconds (in full: {text_path}):\n{excerpt(entries)}"
    )


def _with_site(entry: Entry) -> str:
    return f"{entry}\n" if entry.site is None else f"{entry}  [{entry.site}]\n"


def _saved(text: str, suffix: str) -> str:
    with tempfile.NamedTemporaryFile(
        "wb", prefix="kvstore-timeline-", suffix=suffix, delete=False
    ) as file:
        file.write(text.encode(errors="backslashreplace"))
    return file.name
