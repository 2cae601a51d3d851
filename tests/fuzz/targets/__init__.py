"""The fuzz targets, each a module for one stack of parsers.

A module has `PARSERS`, the patterns of the files in `kvstore` whose coverage guides the fuzzer, and
`CHECKS`, which maps each check to the function that generates its seeds. A check takes one or more
byte strings, and returns whether the parser accepted them. Any exception is a finding. `HANDLERS`
parse on the side: they guide the fuzzer too, but are not in the reported coverage.
"""

from contextlib import ExitStack
from importlib import import_module

from tests.fuzz.inputs import Input
from tests.support.readme import ROOT

NAMES = ("protobuf", "http2", "http1", "peers", "files", "kernel")
RESOURCES = ExitStack()
"""What checks keep open between inputs."""


class Target:
    def __init__(self, name: str) -> None:
        module = import_module(f"{__name__}.{name}")
        self.name = name
        self.files = _files(module.PARSERS)
        self.instrumented = self.files + _files(getattr(module, "HANDLERS", ()))
        self.checks = {check.__name__: check for check in module.CHECKS}
        self._seeds = module.CHECKS

    def seeds(self) -> list[Input]:
        return [
            Input(check.__name__, parts)
            for check, generate in self._seeds.items()
            for parts in generate()
        ]

    def run(self, case: Input) -> bool:
        return self.checks[case.check](*case.parts)


def _files(patterns: tuple[str, ...]) -> list[str]:
    files = []
    for pattern in patterns:
        matches = sorted((ROOT / "kvstore").glob(pattern))
        assert matches, f"no file matches {pattern}"
        files += map(str, matches)
    return files
