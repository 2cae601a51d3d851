"""Fuzz targets one after the other, or replay findings. The corpus stays in build/fuzz."""

import argparse
import logging
import os
import re
import subprocess
import sys
import time
from operator import sub
from pathlib import Path
from tempfile import TemporaryDirectory

from tests.fuzz import planted, reach
from tests.fuzz.inputs import Input
from tests.fuzz.targets import NAMES, Target
from tests.property.kernel_fuzz import sanitized
from tests.support.readme import ROOT
from tools.build_kernel import compiler

_ENGINE = (sys.executable, "-m", "tests.fuzz.engine")
_FLAGS = (
    "-max_len=65536",
    "-timeout=30",
    "-entropic_scale_per_exec_time=1",
    "-reload=0",
    "-print_final_stats=1",
)
_INPUTS = re.compile(rb"stat::number_of_executed_units: (\d+)")


class Run:
    """The run of one target. The engine ends without cleaning up, so it works in `scratch`."""

    def __init__(self, name: str, scratch: Path) -> None:
        self._name, self._target = name, Target(name)
        self._scratch = scratch
        self._directory = ROOT / "build" / "fuzz" / name
        self._environment = _instrumented_kernel(scratch) if name == "kernel" else dict(os.environ)
        self._environment["TMPDIR"] = str(scratch)
        for part in ("corpus", "findings"):
            (self._directory / part).mkdir(parents=True, exist_ok=True)

    def replay(self, finding: Path) -> bool:
        """Return whether it fails."""
        command = [*_ENGINE, self._name, finding]
        return subprocess.run(command, env=self._environment, check=False).returncode != 0

    def fuzz(self, seconds: float, *, stops: bool) -> bool:
        """Print the figures of a run; return whether there are findings, also of earlier runs."""
        log, findings = self._directory / "log", self._directory / "findings"
        log.write_bytes(b"")
        before, deadline = os.times(), time.monotonic() + seconds
        while (left_s := round(deadline - time.monotonic())) > 0:
            if self._run_engine(left_s, stops=stops) and stops:
                break
        _, _, user_s, system_s, wall_s = map(sub, os.times(), before)
        inputs = sum(map(int, _INPUTS.findall(log.read_bytes())))
        print(
            f"{self._name}: {inputs:,} inputs in {wall_s:.0f} s, {user_s + system_s:.0f} s of CPU"
        )
        for path in sorted(findings.iterdir()):
            print(f"  finding: {path.relative_to(ROOT)}")
        if not stops:
            print(f"  reached: {self._coverage()}", flush=True)
        return any(findings.iterdir())

    def _run_engine(self, seconds: int, *, stops: bool) -> bool:
        """Return whether an input has crashed, hung or exhausted the process."""
        directory, fatal = self._directory, self._scratch / "fatal"
        fatal.unlink(missing_ok=True)
        command = [*_ENGINE, self._name, directory, *_FLAGS, *(["--stop"] if stops else [])]
        command += [f"-max_total_time={seconds}", f"-exact_artifact_path={fatal}"]
        with (directory / "log").open("ab") as log:
            if not subprocess.call(command, env=self._environment, stdout=log, stderr=log):
                return False
        if not fatal.exists():
            sys.exit(f"the fuzzer failed; see {log.name}")
        case = Input.decode(fatal.read_bytes())
        case.save(directory / "findings" / f"{case.check}-fatal-{time.time():.0f}.txt")
        return True

    def _coverage(self) -> str:
        if self._name == "kernel":
            files = reach.c_lines(self._target, self._scratch)
        else:
            files = reach.python_lines(self._target, self._directory)
        report = [f"{file}: of {count}, {missing}\n" for file, (count, missing) in files.items()]
        (self._directory / "unreached.txt").write_text("".join(report))
        lines = sum(count for count, _ in files.values())
        reached = lines - sum(len(missing) for _, missing in files.values())
        return f"{reached} of {lines} lines ({reached / lines:.0%})"


def _instrumented_kernel(tree: Path) -> dict[str, str]:
    """Build the kernel; return the environment of a process that uses it."""
    source, counters = Path(__file__).with_name("counters.c"), tree / "counters.o"
    subprocess.run([*compiler(), "-O2", "-fPIC", "-c", source, "-o", counters], check=True)
    environment = sanitized(tree, "-fsanitize-coverage=trace-pc", "--coverage", str(counters))
    environment["LD_PRELOAD"] += " libstdc++.so.6"  # ASan must find it to let atheris throw
    environment["ASAN_OPTIONS"] += ":malloc_context_size=2:quarantine_size_mb=16"  # for speed
    return environment | {"UBSAN_OPTIONS": "abort_on_error=1"}  # so that libFuzzer saves the input


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m tests.fuzz", description=__doc__)
    parser.add_argument("targets", nargs="*", default=NAMES, help=f"of {', '.join(NAMES)}")
    parser.add_argument("--minutes", type=float, default=1, help="for each target")
    parser.add_argument("--stop", action="store_true", help="end a target at its first finding")
    parser.add_argument("--replay", type=Path, metavar="FILE", help="run a finding of one target")
    parser.add_argument("--planted", action="store_true", help="search for deliberate bugs")
    chosen = parser.parse_args()
    if set(chosen.targets) - set(NAMES):
        parser.error(f"the targets are {', '.join(NAMES)}")
    if chosen.replay and len(chosen.targets) != 1:
        parser.error("--replay needs the name of the finding's target")
    if chosen.planted:
        return sum(not planted.is_found(name) for name in chosen.targets)
    logging.disable()
    has_failed = False
    for name in chosen.targets:
        with TemporaryDirectory() as scratch:
            run = Run(name, Path(scratch))
            if chosen.replay:
                return run.replay(chosen.replay)
            has_failed |= run.fuzz(60 * chosen.minutes, stops=chosen.stop)
    return has_failed


if __name__ == "__main__":
    sys.exit(main())
