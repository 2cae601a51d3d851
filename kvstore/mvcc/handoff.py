"""Lets the owner of a long scan run its calls of the kernel on another thread.

Only the call leaves the event loop. It has no effect but its result, which the scan takes on the
loop, after checking that its view is still open. So a view may be closed at any time.
"""

from collections.abc import Callable, Generator
from typing import Final, TypeVar, cast

from kvstore.backend.backend import Reader
from kvstore.backend.kernel_tree import KernelTree
from kvstore.backend.schema import KEYS

WORK_MAX: Final = 4096
"""Bounds one call to about 0.2 ms: a record counts 1, and a page 16."""
_WORK_MAX_ELSEWHERE: Final = 16 * WORK_MAX
_CALLS_BEFORE_OFFERING: Final = 4
"""A thread switch costs as much as a short call."""

_Result = TypeVar("_Result")
_Pause = TypeVar("_Pause")


class Handoff:
    """Holds the call that a scan has paused for. If nobody runs it, the scan does.

    The scan's view must be pinned, and so have no uncommitted changes.
    """

    def __init__(self) -> None:
        self.call: Callable[[], object] | None = None
        """Any thread may run it. Pass its outcome to `finish` before the scan continues."""
        self._outcome: object = None

    def finish(self, outcome: object) -> None:
        """Take the result of `call`, or its exception."""
        self.call, self._outcome = None, outcome

    def result(self) -> object:
        """Return or raise the outcome of the call."""
        call, outcome = self.call, self._outcome
        self.call = self._outcome = None
        if call is not None:
            return call()
        if isinstance(outcome, BaseException):
            raise outcome
        return outcome


class KernelCalls:
    """Makes the calls of one scan, and offers all but the first few to `handoff`."""

    def __init__(self, txn: Reader, handoff: Handoff | None) -> None:
        self._txn = txn
        self._handoff = handoff
        self._calls = 0

    @property
    def will_pause(self) -> bool:
        """Whether the next `run` yields. Otherwise the scan must yield by itself between calls."""
        return self._handoff is not None and self._calls >= _CALLS_BEFORE_OFFERING

    def run(
        self, tree: KernelTree, function: Callable[[int], _Result], pause: _Pause
    ) -> Generator[_Pause, None, _Result]:
        """Return `function(work_max)`. Yields `pause` if it offers the call.

        Raises:
            KeyspaceDamaged: the kernel found damage.
        """
        handoff = self._handoff if self.will_pause else None
        self._calls += 1
        if handoff is None:
            return tree.run(function, WORK_MAX)
        handoff.call = lambda: function(_WORK_MAX_ELSEWHERE)
        yield pause
        self._txn.kernel_tree(KEYS)  # raises if the pages could have been reused meanwhile
        return cast("_Result", tree.run(handoff.result))
