"""The syntax tree of an expression."""

from collections.abc import Iterator
from dataclasses import dataclass, field
from enum import Enum, auto
from typing import TYPE_CHECKING, Any

from kvstore_kube.kube_api.cel.errors import Issue
from kvstore_kube.kube_api.cel.types import Type

if TYPE_CHECKING:
    from kvstore_kube.kube_api.cel.overloads import Overload


class Form(Enum):
    """What a node is, and what its `name` and `operands` are."""

    LITERAL = auto()
    NAME = auto()
    SELECT = auto()
    """The field `name` of the operand."""
    HAS = auto()
    CALL = auto()
    """A function or an operator. The receiver of a method is the first operand."""
    LIST = auto()
    MAP = auto()
    """The operands are keys and values in turn."""
    OBJECT = auto()
    """An object of the type `name`. The operands are field names and values in turn."""
    LOOP = auto()
    """An expansion of the macro `name`."""


@dataclass(slots=True, eq=False)
class Node:
    """An expression. The checker resolves its name, and sets `type` and `overloads`."""

    form: Form
    offset: int
    name: str = ""
    operands: list["Node"] = field(default_factory=list)
    value: Any = None
    is_method: bool = False
    is_optional: bool = False
    """Whether this item or value of a literal is marked with `?`."""
    loop: "Loop | None" = None
    type: Type | None = None
    overloads: tuple["Overload", ...] = ()

    def children(self) -> Iterator["Node"]:
        """Yield the nodes directly below this one."""
        yield from self.operands
        if self.loop is not None:
            loop = self.loop
            yield from (loop.items, loop.start, loop.condition, loop.step, loop.result)


@dataclass(frozen=True, slots=True)
class Loop:
    """A comprehension.

    Its type and estimated cost follow from the fold that the specification expands a macro to.
    It is evaluated from the macro's own arguments, `predicate` and `transform`, which are parts of
    `step`.
    """

    items: Node
    variables: tuple[str, ...]
    accumulator: str
    start: Node
    condition: Node
    step: Node
    result: Node
    predicate: Node | None = None
    transform: Node | None = None


class Malformed(Exception):
    """An expression cannot be parsed."""

    def __init__(self, offset: int, message: str) -> None:
        super().__init__(message)
        self.issue = Issue(offset, message)


def literal(offset: int, value: Any) -> Node:
    """Return a literal."""
    return Node(Form.LITERAL, offset, value=value)


def call(offset: int, function: str, *operands: Node, is_method: bool = False) -> Node:
    """Return a call."""
    return Node(Form.CALL, offset, function, list(operands), is_method=is_method)


def dotted_name(node: Node) -> str:
    """Return `a.b.c` if a node is such a chain, otherwise ""."""
    names = []
    while node.form is Form.SELECT:
        names.append(node.name)
        node = node.operands[0]
    return ".".join([node.name, *reversed(names)]) if node.form is Form.NAME else ""
