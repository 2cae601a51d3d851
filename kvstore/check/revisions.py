"""Checks strict serializability in linear time, for stores that report their revisions.

Every change has its own revision, so the order of writes is known and needs no search. The check
proves three things: revisions agree with real time, replaying the writes in revision order
reproduces every result, and each read shows the state at its revision. Then ordering by revision,
with each write before the reads of its revision, is a linearization.

A revision without a known writer must come from an operation of unknown outcome. If there are
several candidates, the check guesses the likeliest. If the replay then succeeds, the history is
valid. Otherwise it backtracks to another guess, and after too many falls back to the search.
"""

from collections import Counter
from collections.abc import Container
from dataclasses import dataclass, field, replace
from typing import NamedTuple, TypeAlias

from kvstore.check.etcd_model import explains, keys_of
from kvstore.check.history import FOREVER, History, Operation, Outcome
from kvstore.check.json_value import Fields, Json, integer, items, mapping
from kvstore.check.keyspace import Applied, Effect, agrees, apply, apply_operation, initial_keyspace
from kvstore.check.lookahead import Lookahead
from kvstore.check.real_time import (
    ObservedRevisions,
    Violation,
    check_compactions,
    check_floors,
    check_members,
    stale,
)
from kvstore.check.store_evidence import (
    REPLAYED,
    WRITES,
    Expiry,
    WatchCoverage,
    contents,
    expiries,
    is_replayed,
    is_serializable,
    mentions,
    past_revision,
    revision_of,
)
from kvstore.check.verdict import Finding, Verdict
from kvstore.check.wording import call_text, short

GUARANTEE = "strictly serializable (revisions)"
_GUESSES_MAX = 30
"""The number of wrong guesses, each followed by a new replay, before falling back to the search."""
_ORDER_AT_ONE_REVISION = ("grant", "get", "txn", "delete", "put", "compact", "revoke")
"""The replay order of operations that create no revision: a grant comes before its uses."""


@dataclass(frozen=True, slots=True)
class Replay:
    """The store's changes, as reconstructed by the replay."""

    effects: dict[int, tuple[Effect, ...]] = field(default_factory=dict)
    """The effects of each revision, up to `last` without gaps."""
    last: int = 1
    """Up to this revision (inclusive), the effects are complete and certain."""


class _Undecided(Exception):
    """Revisions alone cannot decide whether the history is valid."""


class _WrongGuess(_Undecided):
    """The replay found a mismatch that a wrong guess may have caused."""

    def __init__(self, why: str, key: str | None) -> None:
        super().__init__(f"possibly due to a wrong guess: {why}")
        self.key = key
        """The mismatched key; None if the mismatch is not about a single key."""


class _Guess(NamedTuple):
    """The writer that was chosen for a revision among several candidates."""

    revision: int
    taken: str
    keys: frozenset[str]
    """The keys that this writer changed, and those that the others would have changed."""


def check_revisions(history: History) -> tuple[Finding, Replay]:
    """Check the store operations; also return the changes as far as they could be replayed.

    Raises:
        MalformedHistory: an operation cannot be interpreted.
    """
    check, end = _replay_with_backtracking(history)
    match end:
        case Violation():
            finding = Finding(
                guarantee=GUARANTEE,
                verdict=Verdict.VIOLATED,
                summary=end.summary,
                operations=end.operations,
                steps=end.steps,
            )
        case _Undecided():
            finding = Finding(
                guarantee=GUARANTEE,
                verdict=Verdict.UNKNOWN,
                summary=f"revisions are inconclusive: {end}",
            )
        case _:
            finding = Finding(
                guarantee=GUARANTEE,
                verdict=Verdict.HOLDS,
                summary=f"{check.placed} operations explained, "
                f"replayed up to revision {check.state.revision}",
            )
    certain = {r: effects for r, effects in check.effects.items() if r < check.guessed_from}
    return finding, Replay(certain, max(certain, default=history.start_revision))


def _replay_with_backtracking(history: History) -> tuple["_Check", Violation | _Undecided | None]:
    """Replay with backtracking; return the last replay and its error, or None on success."""
    banned: set[tuple[int, str]] = set()
    tries = _GUESSES_MAX
    while True:
        check = _Check(history, banned)
        try:
            check.run()
        except _WrongGuess as wrong_guess:
            tries -= 1
            if tries == 0:
                return check, wrong_guess
            guess = check.culprit(wrong_guess.key)
            banned.add((guess.revision, guess.taken))
        except (Violation, _Undecided) as end:
            return check, end
        else:
            return check, None


_Candidates: TypeAlias = "list[tuple[Operation | Expiry, Applied]]"
"""The possible writers of a revision, each with its effects."""


class _Check:
    def __init__(self, history: History, banned: Container[tuple[int, str]]) -> None:
        """`banned` holds the guesses (revision, writer) that failed in earlier replays."""
        self._history = history
        self._banned = banned
        self._guesses: list[_Guess] = []
        self._contents = contents(history)
        self._observed = ObservedRevisions(history)
        self._replayed = [o for o in history.operations if is_replayed(o)]
        self._unknown = [
            o for o in self._replayed if o.outcome is Outcome.UNKNOWN and o.kind in WRITES
        ]
        self._expiries = expiries(history)
        self._at: dict[int, list[Operation]] = {}
        """Operations on the current state, by the revision in their response."""
        self._about: dict[int, list[Operation]] = {}
        """Historical reads, by the requested revision."""
        # Assume that a grant of unknown outcome took effect at the start; no result depends on it.
        maybe = (o for o in self._replayed if o.kind == "grant" and o.outcome is Outcome.UNKNOWN)
        self._maybe_granted = frozenset(integer(o.arguments, "id") for o in maybe)
        initial = initial_keyspace(history)
        self.state = replace(initial, leases=initial.leases | self._maybe_granted)
        self.effects: dict[int, tuple[Effect, ...]] = {}
        self.placed = 0
        self.guessed_from = FOREVER
        """The first revision whose writer is a guess."""
        self._lookahead: Lookahead | None = None
        self._coverage = WatchCoverage(history)
        self._touched = _touched_by(self._unknown, self._expiries)

    def run(self) -> None:
        """Replay the whole history.

        Raises:
            Violation: the history is invalid.
            _Undecided: a search is needed.
        """
        self._check_contents()
        check_floors(self._history, self._observed)
        check_members(self._history)
        check_compactions(self._history)
        self._group_by_revision()
        for revision, at in sorted(self._at.items()):
            _check_one_writer(revision, at)
        if not self._history.is_complete:
            raise _Undecided("the history does not include all writes to the store")
        without_revision = [
            o.index for o in self._replayed if o.outcome is Outcome.OK and revision_of(o) is None
        ]
        if without_revision:
            raise _Undecided(
                f"{len(without_revision)} results have no revision, first #{without_revision[0]}"
            )
        try:
            self._replay()
        except Violation as violation:
            # The replay applies grants of unknown outcome at the start, and grants before revokes.
            grants = Counter(expiry.lease for expiry in self._expiries)
            if reused := [lease for lease, count in grants.items() if count > 1]:
                raise _Undecided(f"lease {min(reused)} may have been granted twice") from violation
            raise

    def _replay(self) -> None:
        self._read_at_this_revision()
        last = max((self._observed.last_revision, *self._contents))
        for revision in range(self.state.revision + 1, last + 1):
            applied = self._write(revision)
            self.state = applied.keyspace
            self.effects[revision] = applied.effects
            self._read_at_this_revision()

    def _check_contents(self) -> None:
        for revision, keys in self._contents.items():
            for key, observations in keys.items():
                if len(observations) > 1:
                    seen, other = observations[:2]
                    raise Violation(
                        f"revision {revision} of {key!r} was seen with two contents",
                        [seen.operation, other.operation],
                        f"{seen.value!r} by {seen.by}",
                        f"{other.value!r} by {other.by}",
                    )

    def _group_by_revision(self) -> None:
        for operation in self._history.operations:
            revision = revision_of(operation)
            if revision is None or operation.kind not in REPLAYED:
                continue
            past = past_revision(operation)
            if past > revision:
                raise Violation(
                    f"#{operation.index} read revision {past} when the store was at {revision}",
                    [operation.index],
                )
            oldest = 1 if is_serializable(operation) else self._history.start_revision
            if revision < min(oldest, self._history.start_revision):
                raise Violation(
                    f"#{operation.index} returned revision {revision}, but the store started at "
                    f"{oldest}",
                    [operation.index],
                )
            if operation.kind == "compact" and integer(operation.arguments, "revision") > revision:
                raise Violation(
                    f"#{operation.index} compacted a future revision", [operation.index]
                )
            group = self._about if past > 0 else self._at
            group.setdefault(past if past > 0 else revision, []).append(operation)

    # --- the writer of a revision

    def _write(self, revision: int) -> Applied:
        """Apply the writer of `revision` to the preceding state."""
        at = self._at.get(revision, [])
        writers = [o for o in at if has_written(o)]
        if not writers:
            return self._unknown_writer(revision, at)
        writer = writers[0]
        floor = self._observed.floor(writer)
        if floor.revision >= revision:
            raise stale(writer, floor, f"wrote revision {revision}")
        applied = apply_operation(self.state, writer)
        if applied is None or not applied.effects or not agrees(writer.fields, applied.response):
            raise self._unless_guessed(writer, self._disagrees(writer, applied))
        unlike = next(
            (
                (key, observations[0])
                for key, observations in self._contents.get(revision, {}).items()
                if not explains(applied, {key: observations})
            ),
            None,
        )
        if unlike is not None:
            key, seen = unlike
            raise Violation(
                f"revision {revision} was written by #{writer.index}, which did not do to {key!r} "
                f"what {seen.by} saw",
                [writer.index, seen.operation],
                f"#{writer.index}: {call_text(writer)}",
                f"{seen.by} saw: {'deleted' if seen.value is None else repr(seen.value)}",
            )
        at.remove(writer)
        self.placed += 1
        return applied

    def _unknown_writer(self, revision: int, at: list[Operation]) -> Applied:
        """Find the writer of a revision that has no known one, and return its effects.

        Candidates are lease expiries, operations of unknown outcome, and the operations in `at`
        whose result does not show whether they wrote.
        """
        limit = self._observed.first_seen(revision)
        seen = self._contents.get(revision, {})
        possible = [o for o in at if has_written(o) is None]
        candidates: list[Operation | Expiry] = [*possible, *self._unknown, *self._expiries]
        writers = [
            (candidate, applied)
            for candidate in candidates
            if candidate.invoked <= limit
            and (applied := self._as_writer(candidate, revision)) is not None
            and explains(applied, seen)
        ]
        if not writers and self.guessed_from != FOREVER:
            raise _WrongGuess(f"nothing can have written {revision=}", next(iter(seen), None))
        if not writers:
            sighting = self._observed.first_sighting(revision)
            raise Violation(
                f"revision {revision} has no writer: no remaining operation can have created it",
                [sighting.operation if sighting is not None else None],
                *([f"{sighting.by} observed revision {sighting.revision}"] if sighting else []),
                *(
                    f"{observations[0].by} saw it change {key!r}"
                    for key, observations in sorted(seen.items())
                ),
            )
        writers = self._not_contradicted(revision, writers)
        chosen, applied = writers[0]
        if any(not _interchangeable(chosen, other) for other, _ in writers[1:]):
            self.guessed_from = min(self.guessed_from, revision)
            self._lookahead = self._lookahead or Lookahead(self._history, has_written)
            rank = self._lookahead.rank
            chosen, applied = min(
                writers,
                key=lambda pair: (
                    (revision, _name(pair[0])) in self._banned,
                    rank(revision, pair[1].effects),
                ),
            )
            keys = frozenset(effect.key for _, other in writers for effect in other.effects)
            self._guesses.append(_Guess(revision, _name(chosen), keys))
        if isinstance(chosen, Operation):
            (at if chosen in at else self._unknown).remove(chosen)
            self.placed += 1
        return applied

    def _not_contradicted(self, revision: int, candidates: _Candidates) -> _Candidates:
        """Return the candidates that no watch contradicts; a sole candidate is always kept.

        Raises:
            Violation: every candidate is contradicted by a watch.
        """
        if len(candidates) == 1:
            return candidates
        denials = [self._coverage.denies(revision, applied.effects) for _, applied in candidates]
        possible = [
            pair for pair, denial in zip(candidates, denials, strict=True) if denial is None
        ]
        if possible:
            return possible
        if self.guessed_from != FOREVER:
            return candidates
        raise Violation(
            f"watch {denials[0]} missed revision {revision}, whichever operation created it",
            [],
            *(
                f"{_name(candidate)} would have changed {effect.key!r}: watch {denial}"
                for (candidate, applied), denial in zip(candidates, denials, strict=True)
                for effect in applied.effects
            ),
        )

    def _as_writer(self, candidate: Operation | Expiry, revision: int) -> Applied | None:
        """Return the candidate's effects; None if it cannot have created `revision`."""
        if isinstance(candidate, Expiry):
            applied = apply(self.state, "revoke", {"id": candidate.lease})
            return applied if applied is not None and applied.effects else None
        if self._observed.floor(candidate).revision >= revision:
            return None
        applied = apply_operation(self.state, candidate)
        if applied is None or not applied.effects:
            return None
        return applied if agrees(candidate.fields, applied.response) else None

    # --- operations that create no revision

    def _read_at_this_revision(self) -> None:
        at = self._at.get(self.state.revision, [])
        at.sort(key=lambda o: (_ORDER_AT_ONE_REVISION.index(o.kind), o.invoked))
        for operation in (*at, *self._about.get(self.state.revision, [])):
            self.placed += 1
            arguments = operation.arguments
            if operation.kind == "get":
                arguments = {n: value for n, value in arguments.items() if n != "revision"}
            applied = apply_operation(self.state, operation, arguments)
            if operation.kind == "compact":
                continue
            is_retry = operation.kind == "grant" and arguments.get("id") in self._maybe_granted
            if is_retry and applied is None:
                continue  # so the attempt of unknown outcome had not taken effect
            if operation.kind in {"grant", "revoke"}:
                if applied is None or applied.effects:
                    why = f"#{operation.index} depends on a lease that may have expired"
                    raise _WrongGuess(why, None) if self._guesses else _Undecided(why)
                self.state = applied.keyspace
                continue
            response = {} if applied is None else {**applied.response}
            if operation.kind == "get":
                response.pop("revision", None)
            if applied is None or applied.effects or not agrees(operation.fields, response):
                raise self._unless_guessed(operation, self._disagrees(operation, applied))

    def _disagrees(self, operation: Operation, applied: Applied | None) -> Violation:
        revision = revision_of(operation)
        if applied is None:
            why = "a correct store would have refused it then"
        elif operation.kind in WRITES and not applied.effects and has_written(operation):
            why = "there was nothing for it to change then"
        else:
            why = f"a correct store would have returned {short(applied.response)}"
        return Violation(
            f"the result of #{operation.index} ({operation.kind}) contradicts revision {revision}",
            [*self._last_writers(operation), operation.index],
            f"#{operation.index}: {call_text(operation)} -> {short(operation.result)}",
            why,
        )

    def _unless_guessed(self, operation: Operation, violation: Violation) -> Exception:
        """Return the error for a mismatch, which is undecided if a wrong guess may be the cause."""
        key = operation.arguments.get("key")
        is_certain = self.guessed_from == FOREVER or (
            operation.kind in {"get", "put"}
            and "range_end" not in operation.arguments
            and self._touched is not None
            and key not in self._touched
        )
        if is_certain:
            return violation
        return _WrongGuess(violation.summary, key if isinstance(key, str) else None)

    def culprit(self, key: str | None) -> _Guess:
        """Return the latest guess that may have caused the mismatch on `key`."""
        about = (guess for guess in reversed(self._guesses) if key in guess.keys)
        return next(about, self._guesses[-1])

    def _last_writers(self, operation: Operation) -> list[int]:
        """Return the operations whose writes the result should show."""
        wanted = {
            effect.after.mod_revision
            for effect in self.effects.get(self.state.revision, ())
            if effect.after is not None
        }
        key = operation.arguments.get("key")
        if isinstance(key, str) and (value := self.state.keys.get(key)) is not None:
            wanted = {value.mod_revision}
        return [
            o.index
            for o in self._replayed
            if o.index != operation.index and revision_of(o) in wanted and has_written(o)
        ]


def has_written(operation: Operation) -> bool | None:
    """Whether a successful operation created a revision; None if its result does not show it."""
    match operation.kind:
        case "put":
            return True
        case "delete":
            deleted = operation.fields.get("deleted")
            return deleted > 0 if isinstance(deleted, int) else None
        case "txn":
            return _txn_has_written(operation.arguments, operation.fields)
        case "revoke":
            return None
        case _:
            return False


def _txn_has_written(arguments: Fields, result: Fields) -> bool | None:
    succeeded = result.get("succeeded")
    if not isinstance(succeeded, bool):
        return None
    requests = [
        mapping(item, "a request of a txn")
        for item in items(arguments, "success" if succeeded else "failure")
    ]
    if any(request.get("kind") == "put" for request in requests):
        return True
    if all(request.get("kind") == "get" for request in requests):
        return False
    responses: list[Json] = [*items(result, "responses")]
    if len(responses) != len(requests):
        return None
    verdicts = []
    for request, response in zip(requests, responses, strict=True):
        fields = mapping(response, "a response of a txn")
        if request.get("kind") == "delete":
            deleted = fields.get("deleted")
            verdicts.append(deleted > 0 if isinstance(deleted, int) else None)
        elif request.get("kind") == "txn":
            verdicts.append(_txn_has_written(request, fields))
    return True if True in verdicts else None if None in verdicts else False


def _check_one_writer(revision: int, operations: list[Operation]) -> None:
    writers = [o for o in operations if has_written(o) and not is_serializable(o)]
    if len(writers) > 1:
        raise Violation(
            f"revision {revision} was given to {len(writers)} writes",
            [o.index for o in writers],
            *(f"#{o.index}: {call_text(o)}" for o in writers),
        )


def _touched_by(unknown: list[Operation], expiries: list[Expiry]) -> set[str] | None:
    """Return the keys that operations of unknown outcome may change; None for any key."""
    if expiries or any(
        o.kind == "revoke" or mentions(o.arguments, frozenset({"range_end"})) for o in unknown
    ):
        return None
    return {key for operation in unknown for key in keys_of(operation)}


def _name(candidate: Operation | Expiry) -> str:
    if isinstance(candidate, Expiry):
        return f"expiry of {candidate.lease}"
    return f"#{candidate.index}"


def _interchangeable(writer: Operation | Expiry, other: Operation | Expiry) -> bool:
    """Whether it makes no difference, now or later, which of the two took effect."""
    if isinstance(writer, Expiry) or isinstance(other, Expiry):
        lease = writer.lease if isinstance(writer, Expiry) else writer.arguments.get("id")
        kinds = {"revoke" if isinstance(x, Expiry) else x.kind for x in (writer, other)}
        same = other.lease if isinstance(other, Expiry) else other.arguments.get("id")
        return kinds == {"revoke"} and lease == same
    return writer.kind == other.kind and writer.arguments == other.arguments
