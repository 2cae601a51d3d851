"""Compares two outcomes, and reports the differences of a run in groups."""

import json
import re
from collections import Counter, defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import Any

from tests.conformance.kube_differential.client import BLOCKED, NO_RESPONSE, succeeded
from tests.conformance.kube_differential.steps import Outcome, Step

CLASSES = {
    "refused": "we refuse, upstream accepts",
    "accepted": "we accept, upstream refuses",
    "code": "another status code",
    "blocked": "not sent, since we refused to store the object",
    "object": "another object",
    "causes": "other fields or types of errors",
    "panic": "we refuse, upstream panics and sends no response",
    "message": "another message",
    "warnings": "other warnings",
}
VERDICT_OR_OBJECT = ("refused", "accepted", "code", "blocked", "object")
TEXTS = ("message", "warnings")
AGREEMENT_MIN = 0.999
_ABSENT = "(absent)"
_INDEX = re.compile(r"\[[^\]]*\]")
_POD_SPEC = re.compile(r"^(spec\.jobTemplate\.)?(spec\.)?template\.(?=spec)")
_LIST_KEYS = ("name", "resource", "manager", "subresource", "type", "version")


@dataclass(frozen=True, slots=True)
class Difference:
    """One way in which two outcomes differ. `category` is one of `CLASSES`."""

    category: str
    path: str
    upstream: Any
    ours: Any


@dataclass(frozen=True, slots=True)
class Result:
    section: str
    step: Step
    expected: Outcome
    actual: Outcome
    differences: Sequence[Difference]

    def differs_in(self, *categories: str) -> bool:
        return any(difference.category in categories for difference in self.differences)

    @property
    def agrees(self) -> bool:
        """Whether the verdict, the object and the causes are the same."""
        return not self.differs_in(*VERDICT_OR_OBJECT, "causes", "panic")


def compare(expected: Outcome, actual: Outcome) -> list[Difference]:
    if expected == actual:
        return []
    if expected["code"] != actual["code"]:
        return [_verdict(expected, actual)]
    found = [
        Difference("object", path.lstrip("."), theirs, other)
        for path, theirs, other in _fields(expected.get("object"), actual.get("object"), "")
    ]
    messages = expected.get("message"), actual.get("message")
    upstream, ours = (
        {*response.get("causes", ()), response.get("reason")} for response in (expected, actual)
    )
    if upstream != ours:
        marked = [f"-{cause}" for cause in upstream - ours] or [
            f"+{cause}" for cause in ours - upstream
        ]
        found.append(Difference("causes", min(marked), _summary(expected), _summary(actual)))
    elif messages[0] != messages[1]:
        found.append(Difference("message", _first_cause(expected), *messages))
    warnings = expected.get("warnings", []), actual.get("warnings", [])
    if warnings[0] != warnings[1]:
        text = min(set(warnings[0]) ^ set(warnings[1]), default="").removeprefix('299 - "')
        found.append(Difference("warnings", text.partition(":")[0][:60], *warnings))
    return found


def _verdict(expected: Outcome, actual: Outcome) -> Difference:
    if actual["code"] == BLOCKED:
        category, path = "blocked", ""
    elif expected["code"] == NO_RESPONSE and 400 <= actual["code"] < 500:
        category, path = "panic", _first_cause(actual)
    elif succeeded(expected) == succeeded(actual):
        category, path = "code", f"{actual['code']} for {expected['code']} {_first_cause(expected)}"
    elif succeeded(expected):
        category, path = "refused", _first_cause(actual)
    else:
        category, path = "accepted", _first_cause(expected)
    return Difference(category, path, _summary(expected), _summary(actual))


def _first_cause(outcome: Outcome) -> str:
    return str(next(iter(outcome.get("causes", ())), outcome.get("reason", "")))


def _summary(outcome: Outcome) -> str:
    return " ".join(str(outcome[key]) for key in ("code", "causes", "message") if outcome.get(key))


def _fields(one: Any, other: Any, path: str) -> Iterator[tuple[str, Any, Any]]:
    """Yield the path and both values of each field that differs."""
    if one == other:
        return
    if isinstance(one, dict) and isinstance(other, dict):
        for key in one | other:
            yield from _fields(one.get(key, _ABSENT), other.get(key, _ABSENT), f"{path}.{key}")
    elif isinstance(one, list) and isinstance(other, list):
        names, others = _by_name(one), _by_name(other)
        if names.keys() == others.keys() and list(names) != list(others):
            yield f"{path} (order)", list(names), list(others)
        for key in names | others:
            yield from _fields(names.get(key, _ABSENT), others.get(key, _ABSENT), f"{path}[{key}]")
    else:
        yield path, one, other


def _by_name(items: Sequence[Any]) -> dict[Any, Any]:
    """Return a list's items by name if they have one, so that a missing one is one difference."""
    if all(isinstance(item, dict) for item in items):
        for key in _LIST_KEYS:
            named = {str((item.get("metadata") or item).get(key)): item for item in items}
            if len(named) == len(items) and "None" not in named:
                return named
    return dict(enumerate(items))


def passes(results: Sequence[Result]) -> bool:
    """Return whether nearly all verdicts and objects are the same, and nothing valid is refused."""
    same = sum(not result.differs_in(*VERDICT_OR_OBJECT) for result in results)
    is_refusing = any(result.differs_in("refused") for result in results)
    return same >= AGREEMENT_MIN * len(results) and not is_refusing


def figures(results: Sequence[Result]) -> Iterator[str]:
    """Yield the lines that sum up a run."""
    total = len(results)
    accepted = sum(succeeded(result.expected) for result in results)
    yield f"{total} requests, of which upstream accepts {accepted}"
    for title, categories in (
        ("same verdict", VERDICT_OR_OBJECT[:-1]),
        ("same verdict and object", VERDICT_OR_OBJECT),
        ("same verdict, object and causes", (*VERDICT_OR_OBJECT, "causes")),
    ):
        same = sum(not result.differs_in(*categories) for result in results)
        yield f"{same / total:9.3%} {title}"
    for category, title in CLASSES.items():
        yield f"{sum(result.differs_in(category) for result in results):9} {category}: {title}"


def groups(results: Sequence[Result], categories: Sequence[str], count: int) -> Iterator[str]:
    """Yield the `count` largest groups of differences by class and path, with their kinds.

    The example of a group is the request with the fewest differences, and then the shortest.
    """
    grouped: dict[tuple[str, str], list[tuple[Result, Difference]]] = defaultdict(list)
    for result in results:
        for key, difference in {
            _group(difference): difference for difference in result.differences
        }.items():
            if difference.category in categories:
                grouped[key].append((result, difference))
    largest = sorted(grouped.items(), key=lambda group: -len(group[1]))
    for (category, path), members in largest[:count]:
        kinds = Counter(result.section.rpartition("/")[2] for result, _ in members)
        names = ", ".join(f"{kind} {times}" for kind, times in kinds.most_common(6))
        yield f"{len(members)} {category} {path} ({names}{', ...' if len(kinds) > 6 else ''})"
        result, difference = min(
            members, key=lambda pair: (len(pair[0].differences), _size(pair[0].step))
        )
        step = result.step
        yield f"    {result.section} {step.what}"
        yield f"    {step.method} {step.path} {_cut(_sent(step), 700)}"
        if category == "object":
            yield f"    at {difference.path}"
        yield f"    upstream: {_cut(difference.upstream, 500)}"
        yield f"    ours:     {_cut(difference.ours, 500)}\n"
    if len(largest) > count:
        yield f"and {len(largest) - count} smaller groups\n"


def _group(difference: Difference) -> tuple[str, str]:
    sign, path = (
        (difference.path[0], difference.path[1:])
        if difference.category == "causes"
        else ("", difference.path)
    )
    return difference.category, sign + _INDEX.sub("[]", _POD_SPEC.sub("", path))[:120]


def _sent(step: Step) -> Any:
    return (step.body or "") if step.edits is None else {"edits of the stored object": step.edits}


def _size(step: Step) -> int:
    return len(str(_sent(step))) + 200 * step.needs_stored


def _cut(value: Any, length: int) -> str:
    text = value if isinstance(value, str) else json.dumps(value, separators=(",", ":"))
    text = re.sub(r"a{40,}", lambda run: f"a*{len(run[0])}", text).replace("\n", " ")
    return text if len(text) <= length else f"{text[:length]}..."
