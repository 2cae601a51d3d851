"""Finds breaking changes between two public surfaces, as `surface` describes them.

An addition is not a breaking change, unless it is required, such as a new mandatory parameter.
"""

from collections.abc import Iterator, Mapping, Sequence
from typing import Any

Described = Mapping[str, Any]
Surface = Mapping[str, Mapping[str, Described]]

_POSITIONAL = frozenset(("positional-only", "positional or keyword"))
_BETTER = {"not supported yet": {"has no meaning here", "used"}, "has no meaning here": {"used"}}
"""The compatible changes to a flag's support level."""
_SAME = {
    "number": "its number was {}, and is {} now",
    "type": "its type was {}, and is {} now",
    "types": "it took and gave {}, and does {} now",
    "default": "it was {!r} unless given, and is {!r} now",
    "words": "it took {} words, and takes {} now",
}


def losses(before: Surface, now: Surface) -> Iterator[str]:
    """Yield one line for everything that was removed or narrowed since `before`."""
    for area, things in before.items():
        found = now.get(area, {})
        gone = {name for name in things if name not in found}
        for name, description in things.items():
            if name not in gone:
                for loss in _narrowed(description, found[name]):
                    yield f"{area}: {name}: {loss}"
            elif not any(name.startswith((f"{other}.", f"{other} ")) for other in gone):
                yield f"{area}: {name} is gone"


def _narrowed(before: Described, now: Described) -> Iterator[str]:
    was, is_ = before["is"], now["is"]
    if was != is_ and is_ not in _BETTER.get(was, ()) and not was.startswith("refused"):
        yield f"it was a {was}, and is a {is_} now"
        return
    for aspect, words in _SAME.items():
        if aspect in before and before[aspect] != now.get(aspect):
            yield words.format(before[aspect], now.get(aspect))
    for aspect, words in (("bases", "it is no {}"), ("names", "it has no {}")):
        for missing in sorted({*before.get(aspect, ())} - {*now.get(aspect, ())}):
            yield f"{words.format(missing)} any more"
    if "choices" in before:
        yield from _refused_options(before, now)
    if "parameters" in before:
        yield from _failing_calls(before["parameters"], now.get("parameters", ()))


def _refused_options(before: Described, now: Described) -> Iterator[str]:
    """Compare an option or argument of a command."""
    if now["choices"] and not before["choices"]:
        yield f"it could be anything, and is one of {now['choices']} now"
    for missing in sorted({*before["choices"]} - {*now["choices"]}) if now["choices"] else ():
        yield f"it cannot be {missing!r} any more"
    if now["required"] and not before["required"]:
        yield "it has to be given now"
    if before["repeated"] and not now["repeated"]:
        yield "it cannot be repeated any more"


Parameter = Sequence[str | None]
"""Name, kind, default."""


def _failing_calls(before: Sequence[Parameter], now: Sequence[Parameter]) -> Iterator[str]:
    """Compare the parameters of a function."""
    known = {each[0]: (place, *each[1:]) for place, each in enumerate(now)}
    kinds = {kind for _, kind, _ in now}
    for place, (name, kind, default) in enumerate(before):
        if str(kind).startswith("variadic"):
            if kind not in kinds:
                yield f"it takes no {kind} arguments any more"
        elif name in known:
            yield from _failing_argument((place, kind, default), known[name], repr(name))
        elif kind != "keyword-only" or "variadic keyword" not in kinds:
            yield f"it takes no {name!r} any more"
    names = {name for name, _, _ in before}
    for name, kind, default in now:
        if name not in names and default is None and not str(kind).startswith("variadic"):
            yield f"it has to be given {name!r} now"


def _failing_argument(
    before: tuple[int, str | None, str | None], now: tuple[int, str | None, str | None], name: str
) -> Iterator[str]:
    place, kind, default = before
    new_place, new_kind, new_default = now
    if kind in _POSITIONAL and (new_kind not in _POSITIONAL or new_place != place):
        yield f"{name} is not its positional argument {place + 1} any more"
    if kind != "positional-only" and new_kind == "positional-only":
        yield f"{name} cannot be given by name any more"
    if default is not None and new_default != default:
        becomes = "has to be given" if new_default is None else f"is {new_default}"
        yield f"{name} was {default} unless given, and {becomes} now"
