"""What the runs of a passing search have covered, in a few lines."""

import atexit
import sys
from collections import Counter

from kvstore.simulation import shared_state
from kvstore.simulation.call_sites import CallSite
from kvstore.simulation.faults import Fault, Plan
from kvstore.simulation.world import Run

_SITES_MAX = 5
_INDENT = "\n    "


class Coverage:
    """Sums up runs."""

    def __init__(self) -> None:
        self.runs = 0
        self.has_failed = False
        self.given_up: list[Plan] = []
        """Plans in which an outage outlasted a deadline of the program, which then raised."""
        self.shared_state: list[str] = []
        self._restarts: Counter[str] = Counter()
        self._virtual_s = 0.0
        self._faults: Counter[Fault] = Counter()
        self._longest_s = 0.0
        self._succeeded = self._refused = self._renewals = self._expiries = 0
        self._sites: set[CallSite] = set()
        self._calm_sites: set[CallSite] = set()
        self._hit_sites: set[CallSite] = set()
        self._served_sites: set[CallSite] = set()

    def add(self, run: Run) -> None:
        """Count a run."""
        faults = run.plan.faults
        self.runs += 1
        self._virtual_s += run.virtual_s
        self._faults.update(fault.kind for fault in faults)
        durations_s = [fault.duration_s for fault in faults if fault.kind not in Fault.CLOCKS]
        self._longest_s = max([self._longest_s, *durations_s])
        self._renewals += len(run.renewals)
        self._restarts.update(run.restarts)
        self._expiries += run.expiries
        self._refused += sum(trigger.is_refused for trigger in run.triggers)
        self._succeeded += sum(trigger.has_succeeded for trigger in run.triggers)
        for trigger in (*run.triggers, *run.renewals):
            self._sites.add(trigger.site)
            if not faults:
                self._calm_sites.add(trigger.site)
            if not trigger.is_refused:
                self._served_sites.add(trigger.site)
            if any(map(trigger.begins, faults)):
                self._hit_sites.add(trigger.site)

    def __str__(self) -> str:
        lines = [
            f"{self.runs} runs, {self._virtual_s:.0f} virtual seconds",
            f"faults: {self._faults.total()} of {len(self._faults)} kinds,"
            f" lasting up to {self._longest_s:g} s",
            f"requests: {self._succeeded} succeeded, {self._refused} failed;"
            f" leases: {self._renewals} renewals, {self._expiries} expiries",
            f"call sites: faults hit {len(self._hit_sites)} of {len(self._sites)};"
            f" {len(self._sites - self._calm_sites)} ran only after a fault",
        ]
        if causes := [f"{count} after {cause}" for cause, count in self._restarts.most_common()]:
            lines.append(f"restarts: {', '.join(causes)}")
        lines += shared_state.described(self.shared_state)
        if missed := self._sites - self._hit_sites:
            lines.append(f"no fault reached: {_listed(missed)}")
        if refused := self._sites - self._served_sites:
            lines.append(f"always refused: {_listed(refused)}")
        if self.given_up:
            lines.append(
                f"not judged: {len(self.given_up)} runs that a timeout ended during a long outage,"
                f" such as '{self.given_up[0]}'. With max_duration, they fail"
            )
        return _INDENT.join(lines)


_announced: dict[str, Coverage] = {}


def announce(headline: str, coverage: Coverage) -> None:
    """Have `flush` report a test. One that Hypothesis drives cannot tell which example is last."""
    _announced[headline] = coverage


@atexit.register
def flush() -> None:
    """Print the announced reports. The pytest plugin does so after each test."""
    for headline, coverage in _announced.items():
        if not coverage.has_failed:
            sys.stderr.write(f"simulated: {headline}: {coverage}\n")
    _announced.clear()


def _listed(sites: set[CallSite]) -> str:
    names = list(dict.fromkeys(map(str, sorted(sites))))
    more = [f"{len(names) - _SITES_MAX} more"] if len(names) > _SITES_MAX else []
    return ", ".join(names[:_SITES_MAX] + more)
