"""What a timeline shows beside the operations, such as who held a lock."""

from collections.abc import Iterator
from dataclasses import dataclass

from kvstore.check.history import FOREVER, History, Outcome
from kvstore.check.json_value import MalformedHistory, text
from kvstore.check.locks import certain_holds
from kvstore.check.wording import short


@dataclass(frozen=True, slots=True, kw_only=True)
class Span:
    """A bar in the row called `row`, or a dot if it ends when it starts."""

    row: str
    text: str
    start: float
    end: float
    is_hold: bool = False


def holds(history: History) -> list[Span]:
    """Return a span for each time in which a client certainly held a lock or a mutex."""
    try:
        locks = [
            Span(
                row=f"lock {text(lock.arguments, 'name')}",
                text=lock.client,
                start=lock.returned,
                end=max(until, lock.returned),
                is_hold=True,
            )
            for lock, until in certain_holds(history)
        ]
    except MalformedHistory:  # another store's `lock`; the findings say that it is not understood
        locks = []
    return [*locks, *_mutex_holds(history)]


def _mutex_holds(history: History) -> Iterator[Span]:
    released: dict[tuple[str, str], float] = {}
    for operation in sorted(history.operations, key=lambda o: (o.invoked, o.index), reverse=True):
        if operation.kind not in {"acquire", "release"} or operation.outcome is Outcome.REFUSED:
            continue
        key = operation.arguments.get("key", "")
        name = key if isinstance(key, str) else short(key)
        if operation.kind == "release":
            released[name, operation.client] = operation.invoked
        elif operation.outcome is Outcome.OK:
            yield Span(
                row=f"mutex {name}".rstrip(),
                text=operation.client,
                start=operation.returned,
                end=max(released.get((name, operation.client), FOREVER), operation.returned),
                is_hold=True,
            )
