"""Atomically replaces files that other processes may be reading."""

from pathlib import Path


def write_atomically(path: Path, content: bytes, *, is_secret: bool = False) -> None:
    """Replace a file atomically: a reader sees either the old or the new content.

    With `is_secret`, the file is created readable only by its owner.
    """
    fresh = path.with_name(f"{path.name}.new")
    if is_secret:
        fresh.unlink(missing_ok=True)  # a file left by a crash may have another mode
        fresh.touch(mode=0o600)
    fresh.write_bytes(content)
    fresh.replace(path)
