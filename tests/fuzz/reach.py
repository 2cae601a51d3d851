"""Measures which lines of a target's parsers its corpus reaches."""

import json
import subprocess
from collections import Counter, defaultdict
from contextlib import suppress
from pathlib import Path

import coverage

from tests.fuzz.inputs import Input
from tests.fuzz.targets import Target


def python_lines(target: Target, directory: Path) -> dict[str, tuple[int, list[int]]]:
    """Return for each file the number of lines in its functions, and those that never ran."""
    measurement = coverage.Coverage(data_file=None, include=target.files)
    with measurement.collect():
        for path in (directory / "corpus").iterdir():
            with suppress(Exception):  # the engine has recorded it as a finding
                target.run(Input.decode(path.read_bytes()))
    report = directory / "coverage.json"
    measurement.json_report(target.files, outfile=str(report))
    lines = {}
    for name, file in json.loads(report.read_text())["files"].items():
        functions = [region for function, region in file["functions"].items() if function]
        missing = sorted(line for region in functions for line in region["missing_lines"])
        lines[name] = sum(region["summary"]["num_statements"] for region in functions), missing
    return lines


def c_lines(target: Target, directory: Path) -> dict[str, tuple[int, list[int]]]:
    """Return the same for the kernel that was built in `directory`, from gcov's counts."""
    command = ["gcov", "--json-format", "--stdout", *directory.rglob("*.gcno")]
    runs = defaultdict(Counter)
    for report in subprocess.check_output(command).splitlines():
        for file in json.loads(report)["files"]:
            for line in file["lines"]:
                runs[file["file"]][line["line_number"]] += line["count"]
    return {
        name: (len(runs[name]), sorted(line for line, count in runs[name].items() if not count))
        for name in target.files
    }
