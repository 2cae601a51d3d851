"""How a mirror retries when responses from the destination are lost."""

from collections.abc import Sequence
from typing import Self

import pytest

from kvstore.base.errors import OutcomeUnknown, PermissionDenied
from kvstore.client import Delete, KeyValue, Put
from kvstore.ctl.commands.mirrors import Mirror


class Destination:
    """A fake store that fails some writes, before (b) or after (a) applying them."""

    def __init__(self, losses: str, *, is_readable: bool = True) -> None:
        self.written: dict[bytes, bytes] = {}
        self.writes = 0
        self._losses = list(losses)
        self._is_readable = is_readable

    def within(self, _timeout_s: float) -> Self:
        return self

    def get(self, key: bytes) -> KeyValue | None:
        if not self._is_readable:
            raise PermissionDenied
        return KeyValue(key, self.written[key], 1, 1, 1, 0) if key in self.written else None

    def txn(self, success: Sequence[Put | Delete]) -> None:
        loss = self._losses.pop(0) if self._losses else "."
        if loss == "b":
            raise OutcomeUnknown
        self.writes += 1
        for operation in success:
            if isinstance(operation, Put):
                assert isinstance(operation.key, bytes)
                assert isinstance(operation.value, bytes)
                self.written[operation.key] = operation.value
            else:
                assert isinstance(operation.keys, bytes)
                self.written.pop(operation.keys, None)
        if loss == "a":
            raise OutcomeUnknown


def mirror(destination: Destination) -> Mirror:
    return Mirror(
        destination,  # type: ignore[arg-type]  # the source is never read
        destination,  # type: ignore[arg-type]
        prefix=b"",
        replacement=b"",
        operations_max=128,
    )


@pytest.mark.parametrize(
    ("losses", "is_readable", "writes"),
    [(".", True, 2), (".b", True, 2), (".a", True, 2), (".bba", True, 2), (".a", False, 3)],
)
def test_a_write_with_an_unknown_outcome_is_repeated_only_if_it_was_not_applied(
    losses: str, is_readable: bool, writes: int
) -> None:
    destination = Destination(losses, is_readable=is_readable)
    copy = mirror(destination)
    copy._write([(b"a", b"1"), (b"b", b"2")])
    copy._write([(b"a", b"3"), (b"b", None)])
    assert destination.written == {b"a": b"3"}
    assert (destination.writes, copy.copied) == (writes, 4)


def test_a_failed_first_write_stops_the_mirror() -> None:
    with pytest.raises(OutcomeUnknown):
        mirror(Destination("b"))._write([(b"a", b"1")])
