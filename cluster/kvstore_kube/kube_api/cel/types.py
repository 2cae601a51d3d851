"""CEL's types."""

from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from enum import Enum, auto

RESERVED = frozenset(
    [
        *("true", "false", "null", "in", "as", "break", "const", "continue", "else", "for"),
        *("function", "if", "import", "let", "loop", "package", "namespace", "return", "var"),
        *("void", "while"),
    ]
)
"""Words that cannot name a variable. A field with such a name is declared as `__name__`."""


class Kind(Enum):
    """What the type checker distinguishes besides a type's name."""

    SCALAR = auto()
    CONTAINER = auto()
    OBJECT = auto()
    OPAQUE = auto()
    TYPE = auto()
    DYN = auto()
    ERROR = auto()
    VARIABLE = auto()


@dataclass(frozen=True, slots=True)
class Type:
    """A type; without parameters also the value that `type(x)` returns."""

    name: str
    kind: Kind = Kind.SCALAR
    parameters: tuple["Type", ...] = ()
    fields: Mapping[str, "Type"] | None = field(default=None, compare=False)
    """The fields of an object; None if it has any field, of type `dyn`."""
    size_max: int = field(default=0, compare=False)
    """The greatest length of a string, list or map, for estimating costs."""

    def sized(self, size_max: int) -> "Type":
        """Return this type with a bound on the size of its values."""
        return replace(self, size_max=size_max)

    def __str__(self) -> str:
        return self._shown({})

    @property
    def short_name(self) -> str:
        """The type as the checker's errors show it."""
        return self._shown(_SHORT_NAMES)

    def _shown(self, names: Mapping[str, str]) -> str:
        inner = ", ".join(parameter._shown(names) for parameter in self.parameters)  # noqa: SLF001
        return f"{self.name}({inner})" if inner else names.get(self.name, self.name)


def list_of(item: Type) -> Type:
    """Return `list(item)`."""
    return Type("list", Kind.CONTAINER, (item,))


def map_of(key: Type, value: Type) -> Type:
    """Return `map(key, value)`."""
    return Type("map", Kind.CONTAINER, (key, value))


def optional_of(value: Type) -> Type:
    """Return `optional_type(value)`."""
    return Type("optional_type", Kind.OPAQUE, (value,))


def type_of(value: Type) -> Type:
    """Return `type(value)`, the type of an identifier such as `int`."""
    return Type("type", Kind.TYPE, (value,))


def object_type(name: str, fields: Mapping[str, Type] | None) -> Type:
    """Return an object type. Its values are dicts. Types with the same name are the same."""
    return Type(name, Kind.OBJECT, fields=fields)


BOOL = Type("bool")
INT = Type("int")
UINT = Type("uint")
DOUBLE = Type("double")
STRING = Type("string")
BYTES = Type("bytes")
NULL = Type("null_type")
DURATION = Type("google.protobuf.Duration")
TIMESTAMP = Type("google.protobuf.Timestamp")
DYN = Type("dyn", Kind.DYN)
ERROR = Type("!error!", Kind.ERROR)

IP = Type("net.IP", Kind.OPAQUE)
CIDR = Type("net.CIDR", Kind.OPAQUE)
URL = object_type("kubernetes.URL", {})
QUANTITY = object_type("kubernetes.Quantity", {})
SEMVER = object_type("kubernetes.Semver", {})
FORMAT = object_type("kubernetes.NamedFormat", {})
AUTHORIZER = object_type("kubernetes.authorization.Authorizer", {})
PATH_CHECK = object_type("kubernetes.authorization.PathCheck", {})
GROUP_CHECK = object_type("kubernetes.authorization.GroupCheck", {})
RESOURCE_CHECK = object_type("kubernetes.authorization.ResourceCheck", {})
DECISION = object_type("kubernetes.authorization.Decision", {})
DEVICE = "kubernetes.DRADevice"
"""The name of the type that DRA's selectors see; its fields depend on feature gates."""
OBJECT = object_type("Object", None)
JSON_PATCH = object_type("JSONPatch", {"op": STRING, "path": STRING, "from": STRING, "value": DYN})

_SHORT_NAMES = {NULL.name: "null", DURATION.name: "duration", TIMESTAMP.name: "timestamp"}

NAMED: Mapping[str, Type] = {
    named.name: named
    for named in (
        *(BOOL, INT, UINT, DOUBLE, STRING, BYTES, NULL, DURATION, TIMESTAMP, IP, CIDR),
        *(list_of(DYN), map_of(DYN, DYN), optional_of(DYN), Type("type", Kind.TYPE)),
    )
}
"""The types that an expression can name."""
