"""Checks the history of one program, and tells a wrong store from another writer. No I/O."""

from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace

from kvstore.check import Budget, Finding, History, Outcome, Report, Verdict, Watch, check
from kvstore.check.json_value import integer, items, mapping
from kvstore.check.lease_model import lease_of, ttl_of
from kvstore.check.store_evidence import is_serializable, key_values, past_revision
from kvstore.check.wording import operation_text
from kvstore.client import prefix
from kvstore.testing.completion import completed, unclaimed_revisions
from kvstore.testing.verify.guarantees import LEASE_EXPIRY, LEASE_SAFETY, expiries, guarantee_of

CANARY = "canary"
"""A key that only the end of a program deletes. If it goes earlier, somebody has cleaned up."""
_STEPS = 300_000


@dataclass(frozen=True, slots=True, kw_only=True)
class Recording:
    """What was observed of one program."""

    history: History
    root: str
    """The prefix of its keys."""
    witnessed: Sequence[Watch] | None
    """Watches that saw every change under `root`; None if that has failed."""
    is_compacted: bool
    trouble: str
    """Why the program did not run to its end."""
    has_timed_out: bool = False
    """Whether a request, a watch or an expiry was overdue, which no compaction explains."""


@dataclass(frozen=True, slots=True)
class Judgment:
    """The checker's report on one program."""

    report: Report
    doubt: str = ""
    """Why the program has not passed, if it has no violation."""
    is_ambiguous: bool = False
    """Whether a client that deleted a key or revoked a lease would explain the violation."""

    @property
    def violated(self) -> set[str]:
        """The guarantees that are violated."""
        findings = (f for f in self.report.findings if f.verdict is Verdict.VIOLATED)
        return {guarantee_of(finding, self.report.history) for finding in findings}


def foreign_key(recording: Recording) -> str | None:
    """Return a key that has changed in a way that no request of the program resembles."""
    history = recording.history
    sent = {
        (str(part.get("key")), str(part.get("value")))
        for operation in history.operations
        for request in (operation.arguments, *items(operation.arguments, "success"))
        for part in [mapping(request, "a request")]
    }
    may_have_ended = any(
        o.kind == "delete" and o.arguments["key"] == recording.root and o.outcome is Outcome.UNKNOWN
        for o in history.operations
    )
    unclaimed = set(unclaimed_revisions(history))
    for event in (event for watch in recording.witnessed or () for event in watch.events):
        if event.is_delete:
            is_foreign = event.key == recording.root + CANARY and not may_have_ended
        else:
            is_foreign = (event.key, event.value) not in sent
        if is_foreign and event.revision in unclaimed and event.key.startswith(recording.root):
            return event.key
    return None


def judged(recording: Recording) -> Judgment:
    """Check a program's history."""
    history, witnessed = recording.history, recording.witnessed
    if (orphan := next(_orphans(history), None)) is not None:
        return Judgment(Report(history, (orphan,)))
    if witnessed is None:
        return Judgment(_checked(replace(history, is_complete=False)), recording.trouble)
    own, is_compacted = prefix(recording.root), recording.is_compacted
    strict = completed(history, witnessed, exclusive=own, may_be_compacted=is_compacted)
    report = _checked(strict)
    if not recording.trouble and (early := next(_early_expiries(strict), None)):
        report = replace(report, findings=(early, *report.findings))
    if report.verdict is Verdict.HOLDS:
        return Judgment(report, recording.trouble)
    excused = completed(history, witnessed, may_be_compacted=is_compacted)
    lenient = report if excused == strict else _checked(excused)
    if report.verdict is Verdict.VIOLATED:
        return Judgment(report, is_ambiguous=lenient.verdict is not Verdict.VIOLATED)
    if lenient.verdict is Verdict.VIOLATED:
        return Judgment(lenient)
    why = next(f.summary for f in report.findings if f.verdict is Verdict.UNKNOWN)
    return Judgment(report, recording.trouble or f"the checker could not decide: {why}")


def _checked(history: History) -> Report:
    return check(history, budget=Budget(_STEPS))


def _orphans(history: History) -> Iterator[Finding]:
    """Find keys that outlive a revoke. The checker needs a long search for these."""
    grants = Counter(lease_of(o) for o in history.operations if o.kind == "grant")
    done = [o for o in history.operations if o.outcome is Outcome.OK]
    revokes = {lease_of(o): o for o in done if o.kind == "revoke" and grants[lease_of(o)] == 1}
    for read in (o for o in done if not (is_serializable(o) or past_revision(o))):
        for kv in key_values(read.fields):
            revoke = revokes.get(integer(kv, "lease", 0))
            if revoke is not None and revoke.returned < read.invoked:
                yield Finding(
                    guarantee=LEASE_SAFETY,
                    verdict=Verdict.VIOLATED,
                    summary=f"{kv['key']!r} still exists after its lease was revoked",
                    operations=(revoke.index, read.index),
                    steps=(operation_text(revoke), operation_text(read)),
                )


def _early_expiries(history: History) -> Iterator[Finding]:
    """Use what the checker cannot know: no request deletes a short lease's key."""
    gone = dict(expiries(history))
    for renewal in history.operations:
        if renewal.kind in {"grant", "keep_alive"} and renewal.outcome is Outcome.OK:
            lease, ttl_s = lease_of(renewal), ttl_of(renewal) or 0
            if ttl_s > 0 and lease in gone and gone[lease] < renewal.invoked + ttl_s:
                yield Finding(
                    guarantee=LEASE_EXPIRY,
                    verdict=Verdict.VIOLATED,
                    summary=f"lease {lease} was valid until {renewal.invoked + ttl_s:.6f} s, "
                    f"but its key was gone at {gone[lease]:.6f} s",
                    operations=(renewal.index,),
                    steps=(operation_text(renewal),),
                )
