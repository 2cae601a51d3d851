"""The saved results of a run: a directory with a file of JSON lines for each part.

The first line of a file is its `Origin`, and each further one is a `Sample`.
"""

import json
import subprocess
import time
import tomllib
from collections.abc import Collection, Iterable
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import NamedTuple, Self

from bench import ROOT
from kvstore.base.version import is_compiled
from kvstore_bench.machine import Machine


class Sample(NamedTuple):
    """What one side measured in one round."""

    side: str
    figures: dict[str, float]


@dataclass(frozen=True, slots=True, kw_only=True)
class Origin:
    """What was measured, where and when."""

    version: str
    commit: str
    code: str
    """Git's hash of `kvstore/`, which commits to the documents leave as it is."""
    reference: str
    machine: str
    fdatasync_us: float
    date: str
    flaws: list[str]
    """Why the figures must not be published."""

    @classmethod
    def here(cls, host: Machine, reference: str, *, is_trial: bool) -> Self:
        flaws = {
            "it is a trial": is_trial,
            "the modules were not compiled": not is_compiled(),
            "kvstore/ had uncommitted changes": _git("status", "--porcelain", "kvstore"),
        }
        file_system = host.file_system.split()[0]
        return cls(
            version=tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]["version"],
            commit=_git("rev-parse", "--short=8", "HEAD"),
            code=_git("rev-parse", "HEAD:kvstore"),
            reference=reference,
            machine=f"{host.cpus} x {host.cpu}, {file_system}, Python {host.python}",
            fdatasync_us=host.fdatasync_p50_us,
            date=time.strftime("%Y-%m-%d", time.gmtime()),
            flaws=[text for text, applies in flaws.items() if applies],
        )

    @property
    def subject(self) -> tuple[str, ...]:
        """What all parts of a run must have in common."""
        return self.version, self.code, self.reference, self.machine


@dataclass(frozen=True, slots=True)
class Run:
    """The results in one directory."""

    directory: Path

    def save(self, part: str, origin: Origin, samples: Iterable[Sample]) -> None:
        """Write samples as they come. They replace the part's former ones once all are there."""
        unfinished = self.directory / f"{part}.unfinished"
        self.directory.mkdir(parents=True, exist_ok=True)
        with unfinished.open("w", buffering=1) as file:
            print(json.dumps(asdict(origin)), file=file)
            for sample in samples:
                print(json.dumps(sample), file=file)
        unfinished.replace(self.directory / f"{part}.jsonl")

    def origins(self) -> dict[str, Origin]:
        """Return the origin of each finished part."""
        parts = sorted(file.stem for file in self.directory.glob("*.jsonl"))
        return {part: Origin(**self._lines(part)[0]) for part in parts}

    def rounds(self, part: str, side: str) -> list[dict[str, float]]:
        """Return the figures of each of a side's samples."""
        return [figures for its_side, figures in self._lines(part)[1:] if its_side == side]

    def figures(self, part: str, side: str, name: str) -> list[float]:
        """Return a figure of each round."""
        return [figures[name] for figures in self.rounds(part, side) if name in figures]

    def flaws(self, parts: Collection[str]) -> list[str]:
        """Say why the run must not be published; empty if it may."""
        origins = self.origins()
        flaws = [flaw for origin in origins.values() for flaw in origin.flaws]
        if missing := [part for part in parts if part not in origins]:
            flaws.append(f"it lacks {', '.join(missing)}")
        if len({origin.subject for origin in origins.values()}) > 1:
            flaws.append("its parts differ in code or machine")
        return list(dict.fromkeys(flaws))

    def _lines(self, part: str) -> list:
        text = (self.directory / f"{part}.jsonl").read_text()
        return [json.loads(line) for line in text.splitlines()]


def runs_in(directory: Path) -> list[Run]:
    """Return the runs, the latest first."""
    return [Run(path) for path in sorted(directory.glob("[0-9]*"), reverse=True)]


def _git(*arguments: str) -> str:
    return subprocess.check_output(["git", *arguments], cwd=ROOT, text=True).strip()
