"""The result of a verification, and its table. No I/O."""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path

from kvstore.check import Verdict
from kvstore.check.wording import printable
from kvstore.testing.session import NotConsistent, NotDecided

_WORDS = {Verdict.HOLDS: "holds", Verdict.VIOLATED: "VIOLATED", Verdict.UNKNOWN: "undecided"}


class CannotVerify(NotDecided):
    """The store cannot be tested as it is; the message has the cause and what to do."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Row:
    """The verdict on one guarantee."""

    guarantee: str
    verdict: Verdict
    exercised: int
    """How often the store could have violated it, in the programs that passed."""
    unit: str
    """What `exercised` counts."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Verification:
    """What `verify` has found."""

    rows: tuple[Row, ...]
    seed: int
    programs: int
    operations: int
    faults: Mapping[str, int]
    """How many of each kind were injected."""
    problem: str = ""
    """The violation, or why a program could not be judged."""
    directory: Path | None = None
    """Where that program, its history and its timeline are."""

    @property
    def verdict(self) -> Verdict:
        """`holds` only if every guarantee does, and there is no problem."""
        verdicts = {row.verdict for row in self.rows}
        if Verdict.VIOLATED in verdicts:
            return Verdict.VIOLATED
        return Verdict.UNKNOWN if self.problem or Verdict.UNKNOWN in verdicts else Verdict.HOLDS

    @property
    def text(self) -> str:
        """The table, the problem if there is one, and the verdict."""
        return printable("\n".join(self._lines()) + "\n")

    def require(self) -> None:
        """Fail a test unless every guarantee holds.

        Raises:
            NotConsistent: one is violated.
            NotDecided: one was never exercised, or a program could not be judged.
        """
        if self.verdict is not Verdict.HOLDS:
            error = NotConsistent if self.verdict is Verdict.VIOLATED else NotDecided
            raise error(f"\n{self.text}")

    def _lines(self) -> Iterator[str]:
        yield f"{'guarantee':<22}{'verdict':<10}exercised"
        for row in self.rows:
            yield f"{row.guarantee:<22}{_WORDS[row.verdict]:<10}{row.exercised:>9} {row.unit}"
        yield ""
        if self.faults:
            yield f"faults: {', '.join(f'{count} {kind}' for kind, count in self.faults.items())}"
        if self.problem:
            yield self.problem
        elif self.verdict is Verdict.UNKNOWN:
            yield (
                "No violation, but some guarantees were never exercised. "
                "Search for longer, and without --replay."
            )
        yield (
            f"verdict: {_WORDS[self.verdict]} "
            f"({self.programs} programs, {self.operations} operations, seed {self.seed})"
        )
