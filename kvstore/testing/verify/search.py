"""Runs programs until one fails or the time is up, and shrinks and saves a failure."""

import itertools
import secrets
import tempfile
import time
from collections import Counter
from collections.abc import Callable, Iterable
from contextlib import AbstractContextManager, ExitStack, closing
from functools import partial
from pathlib import Path

from kvstore.base.errors import RpcError
from kvstore.check import Verdict, timeline, write_history
from kvstore.client import Tls
from kvstore.testing.chaos.load import HISTORY_FILE, TIMELINE_FILE
from kvstore.testing.cluster import Cluster
from kvstore.testing.faults import Fault
from kvstore.testing.session import Target
from kvstore.testing.simulated_target import SimulatedTarget
from kvstore.testing.verify.execution import execute
from kvstore.testing.verify.guarantees import UNITS, exercised
from kvstore.testing.verify.judging import Judgment, Recording, foreign_key, judged
from kvstore.testing.verify.result import CannotVerify, Row, Verification
from kvstore.testing.verify.scripts import Script, shrunk
from kvstore.testing.verify.store import Store, opened

PROGRAM_FILE = "program.json"
_CONFIRMATIONS = 3
_PROGRESS_S = 5.0
_TRIES = 4
"""How often a smaller program may pass on real members before it is dropped."""
_LINES_SHOWN = 12
_AMBIGUOUS = (
    "a key or a lease changed without a request, in one program only. Either another client "
    "did that, or the store is faulty. Make sure that nobody else uses the prefix, and replay it"
)


def verify(  # noqa: PLR0913  # keyword options
    target: Target,
    *,
    seconds: float = 30.0,
    programs: int | None = None,
    faults: bool | Fault = False,
    seed: int | None = None,
    prefix: str | None = None,
    replay: str | Path | None = None,
    shrink_seconds: float = 15.0,
    timeout_s: float = 5.0,
    directory: str | Path | None = None,
    tls: Tls | None = None,
    user: str | None = None,
    password: str = "",
    token: str | None = None,
    say: Callable[[str], object] = lambda _: None,
) -> Verification:
    """Run generated programs on a store, and return a verdict on each guarantee.

    Args:
        target: endpoints, a running `Cluster`, or `SimulatedMembers`.
        seconds: no program begins after this much real time.
        programs: run this many instead, however long they take.
        faults: kill, pause or partition members during each program. A `Fault` chooses the kinds.
            Not for endpoints.
        seed: chooses the programs; by default at random.
        prefix: an empty prefix for all keys; by default a random one.
        replay: the file of a program, to repeat instead of generated ones.
        shrink_seconds: how long to look for a smaller program that fails.
        timeout_s: the timeout of a request outside faults.
        directory: where a failure is saved; by default a temporary one.
        tls: as for `Client`.
        user: as for `Client`; by default, a `Cluster`'s own.
        password: as for `Client`.
        token: as for `Client`.
        say: gets lines about the progress.

    Raises:
        CannotVerify: the store is unreachable or full, a right is missing, or the prefix is in use.
    """
    if prefix == "":
        raise ValueError("the prefix must not be empty")
    seed = secrets.randbits(32) if seed is None else seed
    scripts = _scripts(target, seed, replay, faults=faults)
    is_simulated = isinstance(target, SimulatedTarget)
    connect = partial(
        opened,
        credentials={"tls": tls, "user": user, "password": password, "token": token},
        key_prefix=prefix or ("verify/" if is_simulated else f"verify/{secrets.token_hex(3)}/"),
        timeout_s=timeout_s,
        say=say,
    )
    with ExitStack() as stack:
        if isinstance(target, SimulatedTarget):
            run = partial(_simulate, target, connect)
        else:
            store = stack.enter_context(
                connect(target.split(",") if isinstance(target, str) else target)
            )
            run = partial(execute, store=store)
        search = _Search(run, say, is_shared=not _size(target))
        search.explore(itertools.islice(scripts, programs), seconds if programs is None else None)
        search.shrink(shrink_seconds, tries=1 if is_simulated else _TRIES)
    return search.result(seed, directory)


def _size(target: Target) -> int:
    """Return the number of members that can get faults."""
    if isinstance(target, Cluster):
        return len(target.members)
    return target.size if isinstance(target, SimulatedTarget) else 0


def _scripts(
    target: Target, seed: int, replay: str | Path | None, *, faults: bool | Fault
) -> Iterable[Script]:
    if faults and not _size(target):
        raise ValueError("faults need a Cluster or SimulatedMembers, not endpoints")
    if replay is not None:
        try:
            script = Script.from_json(Path(replay).read_bytes())
        except ValueError as error:
            raise CannotVerify(f"{replay} is not a saved {PROGRAM_FILE}: {error}") from error
        if script.fault is not None and _size(target) < max(script.fault.member, 1):
            raise CannotVerify(f"{replay} has a fault: pass --faults, and the same --members")
        return itertools.repeat(script)
    try:
        from kvstore.testing.verify.generation import scripts
    except ModuleNotFoundError as error:
        raise CannotVerify(f"{error}. Install the extra `test`, or run `make verify`") from error
    kinds = faults if isinstance(faults, Fault) else ~Fault.NONE
    return scripts(seed, faulty_members=_size(target) if faults else 0, faults=kinds)


def _simulate(
    target: SimulatedTarget,
    connect: Callable[[Cluster], AbstractContextManager[Store]],
    script: Script,
) -> Recording:
    with (
        closing(target.start(script.seed)) as world,
        world.inside(),
        connect(world.cluster) as store,
    ):
        return execute(script, store)


class _Search:
    def __init__(
        self, run: Callable[[Script], Recording], say: Callable[[str], object], *, is_shared: bool
    ) -> None:
        self._run = run
        self._say = say
        self._is_shared = is_shared
        self._programs = self._operations = 0
        self._exercised: Counter[str] = Counter()
        self._faults: Counter[str] = Counter()
        self._violated: set[str] = set()
        self._failure: tuple[Script, Judgment] | None = None
        """The program with a violation, or else one that could not be judged."""
        self._has_suspicion = False

    def explore(self, scripts: Iterable[Script], seconds: float | None) -> None:
        began = said = time.monotonic()
        for script in scripts:
            had_suspicion = self._has_suspicion
            may_go_on = self._try(script)
            if seconds is not None and self._has_suspicion and not had_suspicion:
                # The time may run out before another program does what this one did.
                may_go_on = all(self._try(script) for _ in range(_CONFIRMATIONS))
            now = time.monotonic()
            if not may_go_on or (seconds is not None and now - began >= seconds):
                return
            if now - said >= _PROGRESS_S:
                said = now
                self._say(
                    f"{now - began:3.0f} s  {self._programs} programs, "
                    f"{self._operations} operations"
                )

    def _record(self, script: Script) -> Recording:
        recording = self._run(script)
        if self._is_shared and (key := foreign_key(recording)) is not None:
            raise CannotVerify(
                f"another client has changed {key!r}, unless the store invents changes. "
                "Choose a --prefix that nobody else uses"
            )
        return recording

    def _try(self, script: Script) -> bool:
        """Run and judge a program; return whether the search should go on."""
        recording = self._record(script)
        judgment = judged(recording)
        self._programs += 1
        self._operations += len(recording.history.operations)
        self._faults.update(band.name for band in recording.history.bands)
        if judgment.violated:
            self._failure = script, judgment
            # A stray client is unlikely to hit single keys under two new prefixes.
            if self._is_shared and judgment.is_ambiguous and not self._has_suspicion:
                self._has_suspicion = True
                return True
            self._violated = judgment.violated
            return False
        if not judgment.doubt:
            self._exercised += exercised(judgment.report.history)
        elif recording.is_compacted and not recording.has_timed_out:
            self._say(f"program {self._programs} does not count: its revisions were compacted")
        else:
            self._failure = self._failure or (script, judgment)
            return not recording.trouble
        return True

    def shrink(self, seconds: float, *, tries: int) -> None:
        if self._failure is None or not self._violated or not seconds:
            return
        script, deadline = self._failure[0], time.monotonic() + seconds
        self._say(f"a program of {len(script.lines)} actions fails; shrinking it")

        def has_time() -> bool:
            return time.monotonic() < deadline

        def fails(candidate: Script) -> bool:
            for _ in itertools.takewhile(lambda _: has_time(), range(tries)):
                judgment = judged(self._record(candidate))
                if judgment.violated & self._violated:
                    self._failure = candidate, judgment
                    return True
            return False

        try:
            shrunk(script, fails, has_time)
        except (RpcError, CannotVerify) as error:  # the violation stands
            self._say(f"stopped shrinking: {error}")
        self._violated |= self._failure[1].violated

    def result(self, seed: int, directory: str | Path | None) -> Verification:
        problem, saved = "", None
        if self._failure is not None:
            saved = Path(directory or tempfile.mkdtemp(prefix="kvstore-verify-"))
            problem = "\n".join((*self._explain(*self._failure), *_save(*self._failure, saved)))
        return Verification(
            rows=tuple(map(self._row, UNITS)),
            seed=seed,
            programs=self._programs,
            operations=self._operations,
            faults=dict(self._faults),
            problem=problem,
            directory=saved,
        )

    def _row(self, guarantee: str) -> Row:
        count = self._exercised[guarantee]
        is_suspect = self._failure is not None and guarantee in self._failure[1].violated
        verdict = Verdict.HOLDS if count and not is_suspect else Verdict.UNKNOWN
        if guarantee in self._violated:
            verdict = Verdict.VIOLATED
        return Row(guarantee=guarantee, verdict=verdict, exercised=count, unit=UNITS[guarantee])

    def _explain(self, script: Script, judgment: Judgment) -> Iterable[str]:
        if not self._violated:
            yield f"undecided: {_AMBIGUOUS if judgment.violated else judgment.doubt}"
        for finding in judgment.report.findings:
            if finding.verdict is Verdict.VIOLATED:
                yield f"{finding.guarantee}: {finding.summary}"
                yield from (f"    {step}" for step in finding.steps)
        fault = f", and the fault {script.fault.kind}" if script.fault else ""
        yield f"actions in the program: {len(script.lines)}{fault}"
        if len(script.lines) <= _LINES_SHOWN:
            yield from (f"    {line}" for line in script.lines)


def _save(script: Script, judgment: Judgment, directory: Path) -> list[str]:
    """Write the files of a failure, and return lines about them."""
    files = {
        directory / PROGRAM_FILE: script.to_json(),
        directory / HISTORY_FILE: "".join(write_history(judgment.report.history)),
        directory / TIMELINE_FILE: timeline(judgment.report),
    }
    try:
        directory.mkdir(parents=True, exist_ok=True)
        for file, text in files.items():
            file.write_text(text, encoding="utf-8")
    except OSError as error:  # the verdict matters more than its files
        return [f"could not save the program: {error}. Choose another --out"]
    return [f"{file.stem}: {file}" for file in files]
