"""Sets defaults in place, where a value is missing."""

from collections.abc import Callable, Iterator

from kvstore_kube.kube_api.objects import JsonObject, JsonValue
from kvstore_kube.kube_api.quantity import NANO, Quantity, parse_quantity

Setter = Callable[[JsonObject], None]
_MILLI = NANO // 1000


def default(obj: JsonObject, **values: JsonValue) -> None:
    """Set the fields that are absent or null."""
    for name, value in values.items():
        if obj.get(name) is None:
            obj[name] = value


def struct(obj: JsonObject, name: str) -> JsonObject:
    """Return the struct `name` of `obj`, creating it if it is absent."""
    child = obj.get(name)
    if not isinstance(child, dict):
        child = obj[name] = {}
    return child


def each(obj: JsonObject, name: str) -> Iterator[JsonObject]:
    """Return the structs in the list `name`, which may be missing."""
    yield from (element for element in obj.get(name) or () if isinstance(element, dict))


def round_up(obj: JsonObject | None, *fields: str) -> None:
    """Round the amounts in lists of resources away from zero, to thousandths."""
    for resources in (obj.get(name) or {} for name in fields) if obj else ():
        for name, text in resources.items():
            amount = parse_quantity(str(text))
            if amount.nano % _MILLI:
                steps = -(-abs(amount.nano) // _MILLI) * (1 if amount.nano > 0 else -1)
                resources[name] = str(Quantity(steps * _MILLI, amount.family))
