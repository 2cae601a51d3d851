"""A backend wrapper that counts records, as a machine-independent measure of work."""

from collections.abc import Collection, Iterable, Iterator
from dataclasses import dataclass
from typing import Any, cast

from kvstore.backend.backend import Backend
from kvstore.backend.schema import Tree


@dataclass
class Work:
    """Records that were read, written or deleted, and the bytes of their values."""

    records: int = 0
    value_bytes: int = 0

    def add(self, values: Collection[bytes | None]) -> None:
        self.count(len(values), sum(len(value) for value in values if value))

    def count(self, records: int, value_bytes: int) -> None:
        self.records += records
        self.value_bytes += value_bytes

    def take(self) -> "Work":
        """Return the work so far, and reset the counters."""
        taken = Work(self.records, self.value_bytes)
        self.records = self.value_bytes = 0
        return taken


class _CountingTxn:
    def __init__(self, txn: Any, work: Work) -> None:
        self._txn = txn
        self._work = work

    def __getattr__(self, name: str) -> Any:
        return getattr(self._txn, name)

    def get(self, *place: Any) -> bytes | None:
        value: bytes | None = self._txn.get(*place)
        self._work.add([value])
        return value

    def get_many(self, tree: Tree, keys: Iterable[bytes]) -> list[bytes | None]:
        values: list[bytes | None] = self._txn.get_many(tree, keys)
        self._work.add(values)
        return values

    def scan(self, *bounds: Any, **named: Any) -> Iterator[tuple[bytes, bytes]]:
        return self._counted(self._txn.scan(*bounds, **named))

    def scan_back(self, *bounds: Any, **named: Any) -> Iterator[tuple[bytes, bytes]]:
        return self._counted(self._txn.scan_back(*bounds, **named))

    def scan_values(self, *bounds: Any, **named: Any) -> Iterator[list[bytes]]:
        for values in self._txn.scan_values(*bounds, **named):
            self._work.add(values)
            yield values

    def scan_slices(self, *bounds: Any, **named: Any) -> Iterator[tuple[list[bytes], list[bytes]]]:
        for keys, values in self._txn.scan_slices(*bounds, **named):
            self._work.add(values)
            yield keys, values

    def get_slices(self, *place: Any, **named: Any) -> Iterator[list[bytes | None]]:
        for values in self._txn.get_slices(*place, **named):
            self._work.add(values)
            yield values

    def kernel_tree(self, tree: Tree) -> None:
        """Keep scans in Python, where their work can be counted."""

    def put(self, *place_and_value: Any) -> None:
        self._work.add(place_and_value[-1:])
        self._txn.put(*place_and_value)

    def append(self, tree: Tree, key: bytes, value: bytes) -> None:
        self._work.add([value])
        self._txn.append(tree, key, value)

    def put_many(self, tree: Tree, items: Collection[tuple[bytes, bytes]]) -> None:
        self._work.add([value for _, value in items])
        self._txn.put_many(tree, items)

    def append_many(self, tree: Tree, items: list[tuple[bytes, bytes]]) -> None:
        self._work.add([value for _, value in items])
        self._txn.append_many(tree, items)

    def delete(self, tree: Tree, key: bytes) -> bool:
        self._work.add([None])
        return bool(self._txn.delete(tree, key))

    def delete_many(self, tree: Tree, keys: list[bytes]) -> None:
        self._work.count(len(keys), 0)
        self._txn.delete_many(tree, keys)

    def _counted(self, items: Iterator[tuple[bytes, bytes]]) -> Iterator[tuple[bytes, bytes]]:
        for item in items:
            self._work.add(item[1:])
            yield item


class _CountingBackend:
    def __init__(self, backend: Backend, work: Work) -> None:
        self._backend = backend
        self._work = work

    def __getattr__(self, name: str) -> Any:
        return getattr(self._backend, name)

    def begin_read(self) -> _CountingTxn:
        return _CountingTxn(self._backend.begin_read(), self._work)

    def peek(self) -> _CountingTxn:
        return _CountingTxn(self._backend.peek(), self._work)

    def begin_write(self, **options: bool) -> _CountingTxn:
        return _CountingTxn(self._backend.begin_write(**options), self._work)


def counting(backend: Backend, work: Work) -> Backend:
    """Wrap `backend` so that its transactions add their work to `work`."""
    return cast("Backend", _CountingBackend(backend, work))
