"""One process of the fuzzer: `python -m tests.fuzz.engine TARGET DIRECTORY [--stop] [FLAG...]`.

The flags are libFuzzer's. With a finding in place of the directory, it runs only that.
"""

import ctypes
import gc
import logging
import os
import sys
import traceback
from importlib.util import find_spec
from pathlib import Path
from random import Random
from types import FunctionType

import atheris

from tests.fuzz.inputs import Input
from tests.fuzz.targets import RESOURCES, Target
from tests.support.readme import ROOT
from tests.support.rpc.kernel import EXTENSION

_PARTS_MAX = 48
_GROWTH_BYTES = (0, 0, 8, 8, 32, 300)
_EXTREMES = (b"\x00", b"\x7f", b"\x80", b"\xff")


class Engine:
    def __init__(self, target: Target, directory: Path, *, stops: bool) -> None:
        self._stops = stops
        self._target = target
        self._findings = directory / "findings"
        self._smallest: dict[str, int] = {}
        self._seed_parts: dict[str, list[bytes]] = {}
        self._seeds = target.seeds()
        for number, seed in enumerate(self._seeds):
            (directory / "corpus" / f"seed-{number}").write_bytes(seed.encode())
            self._seed_parts.setdefault(seed.check, []).extend(seed.parts)

    def run(self, data: bytes) -> None:
        case = Input.decode(data)
        if case.check not in self._target.checks:
            return  # libFuzzer's first, empty input, or one of a check that has been removed
        try:
            self._target.run(case)
        except Exception as error:
            if self._stops:
                raise
            self._record(case, len(data), error)

    def mutate(self, data: bytes, bytes_max: int, seed: int) -> bytes:
        """Add, remove or change one part."""
        random = Random(seed)
        check, parts = Input.decode(data)
        if check not in self._target.checks:
            return random.choice(self._seeds).encode()
        index, choice = random.randrange(len(parts)), random.random()
        part = parts[index]
        if choice < 0.07 and len(parts) < _PARTS_MAX:
            parts.insert(index + 1, random.choice(random.choice((parts, self._seed_parts[check]))))
        elif choice < 0.17 and len(parts) > 1:
            del parts[index]
        elif choice < 0.22 and part:  # libFuzzer seldom finds the limits of wide integers
            start, width = random.randrange(len(part)), random.choice((1, 2, 4, 8))
            parts[index] = part[:start] + random.choice(_EXTREMES) * width + part[start + width :]
        else:
            parts[index] = atheris.Mutate(part, max(1, len(part) + random.choice(_GROWTH_BYTES)))
        return Input(check, parts).encode()[:bytes_max]

    def _record(self, case: Input, size: int, error: Exception) -> None:
        """Keep the smallest input for each kind of exception at each line of our code."""
        ours = (str(ROOT / "kvstore"), str(ROOT / "tests"))
        *_, place = (
            f"{Path(frame.f_code.co_filename).stem}-{line}"
            for frame, line in traceback.walk_tb(error.__traceback__)
            if frame.f_code.co_filename.startswith(ours)
        )
        name = f"{case.check}-{type(error).__name__}-{place}"
        if size < self._smallest.get(name, sys.maxsize):
            self._smallest[name] = size
            case.save(self._findings / f"{name}.txt")


def _instrument(files: list[str]) -> None:
    """Instrument only the parsers; atheris' import hook would take the whole package."""
    for function in gc.get_objects():
        if type(function) is FunctionType and function.__code__.co_filename in files:
            atheris.instrument_func(function)


def _register_counters(extension: str) -> None:
    """Let libFuzzer read the array of counters.c."""
    counters = (ctypes.c_uint8 * (1 << 16)).in_dll(ctypes.CDLL(extension), "edge_counters")
    fuzzer = ctypes.CDLL(find_spec("atheris.core_with_libfuzzer").origin)
    fuzzer.__sanitizer_cov_8bit_counters_init(counters, ctypes.byref(counters, len(counters)))


def main(name: str, path: Path, *flags: str) -> None:
    target = Target(name)
    if not path.is_dir():
        with RESOURCES:
            target.run(Input.load(path))
        return
    logging.disable()
    engine = Engine(target, path, stops="--stop" in flags)
    if name == "kernel":
        _register_counters(os.environ[EXTENSION])
    else:
        _instrument(target.instrumented)
    gc.freeze()
    atheris.Setup([name, str(path / "corpus"), *flags], engine.run, custom_mutator=engine.mutate)
    atheris.Fuzz()


if __name__ == "__main__":
    main(sys.argv[1], Path(sys.argv[2]), *sys.argv[3:])
