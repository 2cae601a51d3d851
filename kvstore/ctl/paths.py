"""Treats slash-separated keys as a folder tree, for `kvstore shell`."""

from collections.abc import Iterator
from typing import TYPE_CHECKING, NamedTuple

from kvstore.base.key_range import ALL_KEYS_FROM, KeyRange, prefix_end
from kvstore.ctl.output.terminal import unescaped

if TYPE_CHECKING:
    from kvstore.client import Client

_PAGE_KEYS = 200


class Child(NamedTuple):
    """An entry of a folder: a key, or a subfolder, whose name ends with a slash."""

    name: bytes

    @property
    def is_folder(self) -> bool:
        """Whether the entry is a subfolder."""
        return self.name.endswith(b"/")


def resolved(folder: bytes, path: str) -> bytes:
    """Resolve `path` relative to `folder`, into a key or a folder prefix.

    A path that starts with a slash is taken literally, because keys may start with one. `..` is the
    parent folder. Unprintable bytes use the escapes of `visible`.
    """
    if path.startswith("/"):
        return unescaped(path)
    found = folder
    while path == ".." or path.startswith("../"):
        found = found[: found[:-1].rfind(b"/") + 1]
        path = path[3:]
    return found + unescaped(path.removeprefix("./"))


def as_folder(prefix: bytes) -> bytes:
    """Return the key prefix of a folder. The root's is empty."""
    return prefix if not prefix or prefix.endswith(b"/") else prefix + b"/"


def children(client: "Client", folder: bytes, begun: bytes = b"") -> Iterator[Child]:
    """Yield the entries of a folder whose names start with `begun`, in order.

    A subfolder is skipped in at most one request, however many keys it has.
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
