"""Records a history as clients invoke their operations and receive the results."""

from dataclasses import dataclass, replace

from kvstore.base.clock import Clock
from kvstore.check.history import (
    FOREVER,
    NOTHING,
    Band,
    History,
    Operation,
    Outcome,
    Watch,
    WatchResponse,
)
from kvstore.check.json_value import Fields, Json


@dataclass(slots=True)
class OpenBand:
    """A handle for a fault or a term that has not ended yet."""

    place: int


class Call:
    """A pending invocation; exactly one of `ok`, `refused` and `unknown` completes it.

    A call that is never completed has an unknown outcome and no return time.
    """

    __slots__ = ("_operation", "_recorder")

    def __init__(self, recorder: "Recorder", operation: Operation) -> None:
        self._recorder = recorder
        self._operation = operation

    def ok(self, result: Json = None) -> None:
        """Record that the operation took effect, with this result."""
        self._end(Outcome.OK, result=result)

    def refused(self, error: str = "") -> None:
        """Record that the operation did not take effect, and never will."""
        self._end(Outcome.REFUSED, error=error)

    def unknown(self, error: str = "") -> None:
        """Record that the operation may have taken effect, or may still do so."""
        self._end(Outcome.UNKNOWN, error=error)

    def _end(self, outcome: Outcome, *, result: Json = None, error: str = "") -> None:
        now = self._recorder.now()
        ended = replace(self._operation, outcome=outcome, returned=now, result=result, error=error)
        self._recorder.finish(ended)


class Recorder:
    """Collects one history. Not thread-safe: give each thread its own, with a shared clock."""

    def __init__(self, clock: Clock, *, start_revision: int = 1, is_complete: bool = True) -> None:
        self._clock = clock
        self.start_revision = start_revision
        """The store's revision when the history began."""
        self._is_complete = is_complete
        self._operations: list[Operation] = []
        self._bands: list[Band] = []
        self._watches: dict[str, tuple[Watch, list[WatchResponse]]] = {}

    def now(self) -> float:
        """Return the current time on the history's clock."""
        return self._clock.monotonic()

    def invoke(
        self, client: str, kind: str, arguments: Fields = NOTHING, *, endpoint: str = ""
    ) -> Call:
        """Record an invocation, before the request is sent."""
        operation = Operation(
            index=len(self._operations),
            client=client,
            kind=kind,
            arguments=arguments,
            invoked=self.now(),
            returned=FOREVER,
            outcome=Outcome.UNKNOWN,
            endpoint=endpoint,
        )
        self._operations.append(operation)
        return Call(self, operation)

    def finish(self, ended: Operation) -> None:
        """Replace a pending operation with its completed form; called by `Call`."""
        assert self._operations[ended.index].returned == FOREVER, "an operation ends once"
        self._operations[ended.index] = ended

    def begin(self, kind: str, name: str, target: str = "") -> OpenBand:
        """Record the start of a fault or of a leader's term."""
        band = Band(kind=kind, name=name, start=self.now(), end=FOREVER, target=target)
        self._bands.append(band)
        return OpenBand(len(self._bands) - 1)

    def end(self, band: OpenBand) -> None:
        """Record the end of a fault or term."""
        self._bands[band.place] = replace(self._bands[band.place], end=self.now())

    def watch(self, watch: Watch) -> None:
        """Register a watch before it is requested; its name must be unique."""
        assert watch.name not in self._watches
        self._watches[watch.name] = (watch, list(watch.responses))

    def told(self, watch: str, response: WatchResponse) -> None:
        """Record a watch response, in the order of arrival."""
        self._watches[watch][1].append(response)

    def history(self) -> History:
        """Return what was recorded so far."""
        return History(
            operations=tuple(self._operations),
            watches=tuple(
                replace(watch, responses=tuple(responses))
                for watch, responses in self._watches.values()
            ),
            bands=tuple(self._bands),
            is_complete=self._is_complete,
            start_revision=self.start_revision,
        )
