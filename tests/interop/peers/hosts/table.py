"""Inject each fault into kvstore and etcd concurrently, and print a table row for each."""

import argparse
import shutil
import sys
from contextlib import ExitStack
from fnmatch import fnmatchcase
from pathlib import Path

from tests.interop.peers.hosts import command_line
from tests.interop.peers.hosts.cluster import Programs
from tests.interop.peers.hosts.isolation import RunFailed, isolated
from tests.interop.peers.hosts.outcome import Outcome, whole_watches
from tests.interop.peers.hosts.scenarios import SCENARIOS, Scenario, run_scenario

COLUMNS = {
    "longest time without a put, s": "outage_s",
    "failed puts": "failed_puts",
    "failed reads": "failed_reads",
    "elections": "elections",
}


def problems(scenario: Scenario, outcome: Outcome | None) -> list[str]:
    """Return the expectations of the scenario that an outcome misses."""
    if outcome is None:
        return ["the run failed, see above"]
    unmet = [expectation(outcome) for expectation in (whole_watches, *scenario.expected)]
    return [*filter(None, unmet), *outcome.problems]


def _outcomes(name: str, stores: dict[str, Programs], logs: Path) -> list[Outcome | None]:
    """Run a scenario for all stores concurrently, so that they see the same machine load."""
    outcomes: list[Outcome | None] = []
    with ExitStack() as running:
        waits = [
            running.enter_context(isolated(run_scenario, programs, name, str(logs / store)))
            for store, programs in stores.items()
        ]
        for wait in waits:
            try:
                outcomes.append(Outcome(*wait()))
            except RunFailed:
                outcomes.append(None)
    return outcomes


def _print_row(scenario: Scenario, ours: Outcome | None, etcds: Outcome | None) -> None:
    figures = [
        " / ".join(
            "?" if result is None else str(getattr(result, field)) for result in (ours, etcds)
        )
        for field in COLUMNS.values()
    ]
    found = problems(scenario, ours)
    verdict = f"**{'; '.join(found)}**" if found else "passed"
    if found_of_etcd := problems(scenario, etcds):
        verdict += f" (etcd: {'; '.join(found_of_etcd)})"
    command_line.print_row(
        scenario.title, scenario.members, scenario.round_trip_ms, *figures, verdict
    )


def _matching(pattern: str) -> list[str]:
    if names := [name for name in SCENARIOS if fnmatchcase(name, pattern)]:
        return names
    raise argparse.ArgumentTypeError(f"{pattern!r} matches none of: {', '.join(SCENARIOS)}")


def main() -> int:
    """Return 1 if kvstore missed an expectation."""
    parser = command_line.parser("hosts.sh", __doc__)
    parser.add_argument(
        "faults",
        nargs="*",
        type=_matching,
        metavar="FAULT",
        help=f"names, or patterns such as 'large-*' (default: all): {', '.join(SCENARIOS)}",
    )
    options = parser.parse_args()
    stores = command_line.stores(options)
    print("Ours / etcd:", " / ".join(map(command_line.version, stores.values())))
    command_line.print_header("fault", "members", "round trip, ms", *COLUMNS, "verdict")
    has_failed = False
    with command_line.log_directory() as logs:
        for name in dict.fromkeys(name for some in options.faults or [SCENARIOS] for name in some):
            ours, etcds = _outcomes(name, stores, logs / name)
            _print_row(SCENARIOS[name], ours, etcds)
            if problems(SCENARIOS[name], ours):
                has_failed = True
            else:
                shutil.rmtree(logs / name)
    return int(has_failed)


if __name__ == "__main__":
    sys.exit(main())
