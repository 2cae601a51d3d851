"""Treats slash-separated keys as a folder tree, for `kvstore shell`."""

from collections.abc import Iterable, Iterator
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
    base = folder
    while path == ".." or path.startswith("../"):
        base = base[: base[:-1].rfind(b"/") + 1]
        path = path[3:]
    return base + unescaped(path.removeprefix("./"))


def as_folder(prefix: bytes) -> bytes:
    """Return the key prefix of a folder. The root's is empty."""
    return prefix if not prefix or prefix.endswith(b"/") else prefix + b"/"


def children(
    client: "Client",
    folder: bytes,
    begun: bytes = b"",
    within: Iterable[KeyRange] = (KeyRange(b"", None),),
) -> Iterator[Child]:
    """Yield the entries of a folder whose names start with `begun`, in order.

    Only keys in the ranges `within` are read, which may overlap. A subfolder is skipped in at most
    one request, however many keys it has.
    """
    prefix = folder + begun
    start, last = prefix or b"\x00", None
    folder_end = _end_of(prefix)
    for allowed in sorted(within, key=lambda keys: keys.start):
        start = max(start, allowed.start)
        end = min((end for end in (folder_end, allowed.end) if end is not None), default=None)
        while end is None or start < end:
            page = client.range(KeyRange(start, end), limit=_PAGE_KEYS, keys_only=True)
            for kv in page.kvs:
                name, slash, _ = kv.key[len(folder) :].partition(b"/")
                if name + slash != last:
                    last = name + slash
                    yield Child(last)
                start = prefix_end(folder + last) if slash else kv.key + b"\x00"
            if not page.more:
                break


def _end_of(prefix: bytes) -> bytes | None:
    end = prefix_end(prefix)
    return None if end == ALL_KEYS_FROM else end
