"""Requests, and the file that records them with the real server's outcomes."""

import dataclasses
import gzip
import json
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

Place = Sequence[str | int]
Edit = Sequence[Any]
"""`(place, value)` sets a field, and `(place,)` removes it."""
Outcome = dict[str, Any]
"""A normalized response; see `client.py`."""

JSON = "application/json"
ADMIN = "secret"
FEW = "few"
"""The name and the token of the user with few rights."""
NAMESPACE = "fidelity"
INSTALLED_GROUP = "installed.example.com"
"""The group of the CRDs whose objects are tested."""
SETUP = "setup"
"""The section that creates what all later sections need."""


@dataclass(frozen=True, slots=True)
class Step:
    """One request.

    Attributes:
        what: the object and the change, in a few words.
        body: the body, unless there are `edits`.
        edits: changes to the stored object, as this server returned it. The result is the body.
        needs_stored: the request is pointless if the server refused to store the object.
        stores: the response is the stored object from now on.
        until: repeat until the response has this condition (`Type=Status`), or succeeds (`ok`).
        code_only: the body of a successful response is a stream, or specific to the server.
    """

    what: str
    method: str
    path: str
    body: Any = None
    edits: Sequence[Edit] | None = None
    content_type: str = JSON
    accept: str = JSON
    token: str = ADMIN
    needs_stored: bool = False
    stores: bool = False
    until: str = ""
    code_only: bool = False


@dataclass(frozen=True, slots=True)
class Section:
    """Requests that depend on no other section but `SETUP`, each with the expected outcome.

    A step without an outcome only prepares for later ones.
    """

    name: str
    cases: Sequence[tuple[Step, Outcome | None]]


def edited(value: Any, edits: Iterable[Edit]) -> Any:
    """Return `value` with the edits, which create missing parents. It shares unchanged parts."""
    for place, *new in edits:
        value = _edited(value, place, new)
    return value


def _edited(value: Any, place: Place, new: Sequence[Any]) -> Any:
    key, *rest = place
    if isinstance(key, int):
        items = list(value or ())
        old = items[key] if key < len(items) else None
        items[key : key + 1] = [_edited(old, rest, new)] if rest else new
        return items
    fields = dict(value or {})
    if rest:
        fields[key] = _edited(fields.get(key), rest, new)
    elif new:
        fields[key] = new[0]
    else:
        fields.pop(key, None)
    return fields


def shown(place: Place) -> str:
    """Return a place as a field path."""
    return "".join(f"[{key}]" if isinstance(key, int) else f".{key}" for key in place).lstrip(".")


def write(file: Path, minor: int, sections: Iterable[Section]) -> None:
    """Write a recording of release 1.`minor`: one line per section, so that a reader can skip."""
    defaults = {field.name: field.default for field in dataclasses.fields(Step)}
    lines = [f"1.{minor}"]
    for section in sections:
        cases = [
            ({k: getattr(step, k) for k, v in defaults.items() if getattr(step, k) != v}, outcome)
            for step, outcome in section.cases
        ]
        lines.append(f"{section.name}\t{json.dumps(cases, separators=(',', ':'))}")
    file.parent.mkdir(parents=True, exist_ok=True)
    file.write_bytes(gzip.compress("\n".join(lines).encode(), 6, mtime=0))


def minor_of(file: Path) -> int:
    """Return the minor version of the release that a file has recorded."""
    with gzip.open(file, "rt") as lines:
        return int(next(lines).removeprefix("1."))


def read(file: Path, is_wanted: Callable[[str], bool] = bool) -> Iterator[Section]:
    """Yield `SETUP` and the sections with a wanted name, in the recorded order."""
    with gzip.open(file, "rt") as lines:
        next(lines)
        for line in lines:
            name, _, text = line.partition("\t")
            if name == SETUP or is_wanted(name):
                yield Section(name, [(Step(**step), outcome) for step, outcome in json.loads(text)])
