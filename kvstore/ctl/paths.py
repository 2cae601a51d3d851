"""Keys as folders, by the slashes in them: what `kvstore shell` lists and completes."""

from collections.abc import Iterator
from typing import TYPE_CHECKING, NamedTuple

from kvstore.base.key_range import ALL_KEYS_FROM, KeyRange, prefix_end
from kvstore.ctl.output.terminal import meant

if TYPE_CHECKING:
    from kvstore.client import Client

_PAGE_KEYS = 200


class Child(NamedTuple):
    """What a folder holds: a key, or a folder of keys, whose name ends with a slash."""

    name: bytes

    @property
    def is_folder(self) -> bool:
        """Whether keys lie below it."""
        return self.name.endswith(b"/")


def resolved(folder: bytes, path: str) -> bytes:
    """Return the key, or the folder's prefix, that `path` names from within `folder`.

    Keys may begin with a slash, so `/a` is the key `/a` from everywhere, and `cd` alone leads to
    the top. `..` is the folder above. What cannot be typed is written as `visible` shows it.
    """
    if path.startswith("/"):
        return meant(path)
    found = folder
    while path == ".." or path.startswith("../"):
        found = found[: found[:-1].rfind(b"/") + 1]
        path = path[3:]
    return found + meant(path.removeprefix("./"))


def as_folder(prefix: bytes) -> bytes:
    """Return the prefix of the keys below a folder; the top is empty."""
    return prefix if not prefix or prefix.endswith(b"/") else prefix + b"/"


def children(client: "Client", folder: bytes, begun: bytes = b"") -> Iterator[Child]:
    """Yield what a folder holds, in order; only names that begin with `begun`.

    However many keys a folder below has, one request passes over them.
    """
    prefix = folder + begun
    end = prefix_end(prefix) if prefix else ALL_KEYS_FROM
    start = prefix or b"\x00"
    while True:
        keys = KeyRange(start, None if end == ALL_KEYS_FROM else end)
        page = client.range(keys, limit=_PAGE_KEYS, keys_only=True)
        last = b""
        for kv in page.kvs:
            name, slash, _ = kv.key[len(folder) :].partition(b"/")
            child = name + slash
            if child != last or not slash:
                yield Child(child)
            last = child
        if not page.more:
            return
        start = page.kvs[-1].key + b"\x00"
        if last.endswith(b"/"):
            start = prefix_end(folder + last)
            if end != ALL_KEYS_FROM and start >= end:
                return
