"""Whose files the `hostPath` volumes of a local cluster are: `--host-paths` and `--share`."""

import json
from collections.abc import Mapping
from pathlib import Path

import click

from kvstore.base.atomic_file import write_atomically

_FILE = "shared-paths.json"
"""It exists if the nodes have their own files."""
NOTE = "hostPath volumes are this machine's own files, unless you pass --host-paths node"


def choose(directory: Path, options: Mapping[str, str]) -> None:
    """Record the options of `local up`. Without any, the last choice stays.

    Raises:
        click.ClickException: they contradict each other, or a path cannot be shared.
    """
    kept = shared(directory)
    owner = options.get("host-paths", "machine" if kept is None else "node")
    paths = [Path(path) for path in json.loads(options.get("share", "[]"))]
    if owner == "machine":
        if paths:
            raise click.ClickException("--share requires --host-paths node")
        (directory / _FILE).unlink(missing_ok=True)
        return
    if not paths and "host-paths" not in options:
        paths = kept or []
    for path in paths:
        if not path.exists():
            raise click.ClickException(
                f"--share: {path} does not exist; create it, or pass --host-paths node with the "
                "paths to share"
            )
        if path.resolve() == Path("/"):
            raise click.ClickException("--share: to share all files, pass --host-paths machine")
    directory.mkdir(0o700, exist_ok=True)
    write_atomically(directory / _FILE, json.dumps(list(map(str, paths))).encode())


def shared(directory: Path) -> list[Path] | None:
    """Return the paths that the nodes share with the machine; None if they use all its files."""
    file = directory / _FILE
    return [Path(path) for path in json.loads(file.read_text())] if file.exists() else None
