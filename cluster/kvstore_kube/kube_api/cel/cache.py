"""Compiles each expression once."""

from typing import NamedTuple

from kvstore_kube.kube_api import release
from kvstore_kube.kube_api.cel import effort
from kvstore_kube.kube_api.cel.errors import CHARACTERS_MAX, CompileError
from kvstore_kube.kube_api.cel.programs import Environment, Program

_CACHED_CHARACTERS_MAX = 1_000_000
_ENTRY_CHARACTERS = 50
_UNITS_PER_CHARACTER = 20


_Key = tuple[str, Environment, int, bool]


class _Entry(NamedTuple):
    outcome: Program | str
    """The program, or the error."""
    units: int
    """The effort of compiling it. Each use spends this, so that whether a request moves to a thread
    does not depend on what the process has seen before, and simulated runs replay."""


class _Cache:
    """Keeps the entries of expressions of a bounded total length.

    When it is full it starts afresh, which needs no lock.
    """

    def __init__(self) -> None:
        self.entries: dict[_Key, _Entry] = {}
        self._characters = 0

    def add(self, key: _Key, entry: _Entry) -> None:
        error = entry.outcome if isinstance(entry.outcome, str) else ""
        fields = sum(len(declared.fields or ()) for declared in key[1].variables.values())
        # Huge types and environments take memory that the length of the text does not show.
        size = _ENTRY_CHARACTERS + max(len(key[0]), entry.units // _UNITS_PER_CHARACTER)
        size += len(error) + fields // 8
        if size > _CACHED_CHARACTERS_MAX:
            return
        if self._characters + size > _CACHED_CHARACTERS_MAX:
            self.entries, self._characters = {}, 0
        self.entries[key] = entry
        self._characters += size


_cache = _Cache()


def compile_expression(text: str, environment: Environment, *, is_stored: bool = False) -> Program:
    """Compile an expression for the release that is being served.

    As upstream, a new expression may use only the libraries of the release before, so that a
    cluster can be rolled back. One that `is_stored` may use all, and its literals are not checked.

    Raises:
        CompileError: it is malformed or ill-typed.
        Interrupted: the effort is used up.
    """
    minor = release.MINORS[-1] if is_stored else release.current().minor - 1
    key = text, environment, minor, is_stored
    entry = _cache.entries.get(key)
    if entry is None:
        entry = _entry(key, effort.current() or effort.Effort())
        _cache.add(key, entry)
    else:
        effort.spend(entry.units)
    if isinstance(entry.outcome, str):
        raise CompileError(entry.outcome)
    return entry.outcome


def _entry(key: _Key, left: effort.Effort) -> _Entry:
    # Most test servers never see an expression, and should not start slower for it.
    from kvstore_kube.kube_api.cel.compiler import compiled  # noqa: PLC0415

    (text, environment, minor, is_stored), before = key, left.remaining
    outcome: Program | str
    with effort.bounded(left):
        effort.spend(min(len(text), CHARACTERS_MAX) * _UNITS_PER_CHARACTER)
        try:
            outcome = compiled(text, environment, minor, is_stored=is_stored)
        except CompileError as error:
            outcome = str(error)
            effort.spend(len(outcome))
    return _Entry(outcome, before - left.remaining)
