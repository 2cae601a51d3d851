"""What a load generator is told and what it reports, and the checks of that report.

A generator reads one line of JSON: the fields of `Access`, and a `Plan` as "failover". It prints a
line once it is connected, and runs until its input ends. Then it puts the key "end", waits until
its watches have seen that, and prints a `History`. Times are Unix times.
"""

import bisect
import itertools
import json
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import NamedTuple, Self

from kvstore_bench.drivers import LoadFailed

END = "end"


@dataclass(frozen=True, slots=True, kw_only=True)
class Plan:
    """Three puts of new keys for each linearizable read."""

    prefix: str
    requests_per_s: int
    timeout_s: float
    holders: int
    """The number of clients that each hold a lease, and watch the prefix."""
    lease_ttl_s: int = 5


@dataclass(frozen=True, slots=True, kw_only=True)
class Request:
    """A put, or without a key a read."""

    sent_at: float
    ended_at: float
    client: int = 0
    key: str = ""
    revision: int = 0
    error: str = ""


class Stored(NamedTuple):
    """The final state of a key."""

    revision: int
    version: int


@dataclass(frozen=True, slots=True)
class History:
    """All that one generator saw."""

    requests: Sequence[Request]
    watches: Sequence[Sequence[tuple[str, int]]]
    """For each watch, the key and the revision of its events."""
    lost_leases: Sequence[float]

    @classmethod
    def parse(cls, line: str) -> Self:
        """Read a generator's report."""
        fields = json.loads(line)
        return cls(
            [Request(**request) for request in fields["requests"]],
            [[(key, revision) for key, revision in events] for events in fields["watches"]],
            fields["lost_leases"],
        )

    def check(self, stored: Mapping[str, Stored]) -> None:
        """Compare with the keys that a member has in the end.

        Raises:
            LoadFailed: a write is lost or repeated, a response is stale, or a watch is wrong.
        """
        for key, (_, version) in stored.items():
            if version != 1:
                raise LoadFailed(f"the put of {key} was applied {version} times")
        served = [request for request in self.requests if not request.error]
        for request in served:
            if request.key and stored.get(request.key) != (request.revision, 1):
                raise LoadFailed(f"the put of {request.key} at revision {request.revision} is lost")
        _check_freshness(served)
        changes = [(key, stored[key].revision) for key in sorted(stored, key=stored.__getitem__)]
        for events in self.watches:
            # A put that timed out may still be applied after the end.
            expected = [change for change in changes if change[1] <= events[-1][1]]
            for seen, made in itertools.zip_longest(events, expected):
                if seen != made:
                    raise LoadFailed(f"a watch saw {seen} in place of {made}")


def _check_freshness(served: Sequence[Request]) -> None:
    in_order = sorted(served, key=lambda request: request.ended_at)
    ends = [request.ended_at for request in in_order]
    highest = [0, *itertools.accumulate((request.revision for request in in_order), max)]
    for request in in_order:
        known = highest[bisect.bisect_left(ends, request.sent_at)]
        if request.revision < known:
            raise LoadFailed(f"a response has the stale revision {request.revision}, after {known}")
