"""A tree as the C kernel reads it."""

from collections.abc import Callable
from typing import TypeVar

from kvstore.kernel import File, Native, TreeState

_Result = TypeVar("_Result")


class KernelTree:
    """The arguments for one call of the kernel. Get new ones for the next: the tree may change."""

    __slots__ = ("_blame", "file", "native", "state")

    def __init__(
        self, native: Native, file: File, state: TreeState, blame: Callable[[Exception], Exception]
    ) -> None:
        self.native = native
        self.file = file
        self.state = state
        self._blame = blame

    def run(self, call: Callable[..., _Result], *arguments: object) -> _Result:
        """Return `call(*arguments)`, which is a function of the kernel or has its outcome.

        Raises:
            KeyspaceDamaged: the kernel found damage, which is now recorded.
        """
        try:
            return call(*arguments)
        except self.native.PageError as error:
            raise self._blame(error) from error
