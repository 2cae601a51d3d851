"""Damps what the metrics ask for, by stabilization windows and rate limits. Pure."""

import math
from collections import deque
from typing import NamedTuple

from kvstore_kube.kube_api.objects import JsonObject, integer_at, list_at, object_at

SCALE_DOWN_WINDOW_S = 300
_WINDOW = "stabilizationWindowSeconds"
_RECORDS_MAX = 1024
"""The longest window, an hour, has 240 periodic records. Each edit of the spec adds one."""
_DEFAULT_LIMIT_MIN = 4


class Decision(NamedTuple):
    """A replica count, and the reasons why it is not the wanted one, each empty if none."""

    replicas: int
    stabilized: str
    limited: str


class History:
    """One autoscaler's recent recommendations and changes, each with its time."""

    def __init__(self, replicas: int, now: float) -> None:
        # The current count is a recommendation, so that a restart does not cut a window short.
        self._wanted = deque([(now, replicas)], _RECORDS_MAX)
        self._changes: deque[tuple[float, int]] = deque(maxlen=_RECORDS_MAX)

    def scaled(self, change: int, now: float) -> None:
        """Record that replicas were added, or removed if `change` is negative."""
        self._changes.append((now, change))

    def decide(self, spec: JsonObject, current: int, wanted: int, now: float) -> Decision:
        """Record a recommendation, and return what the autoscaler's spec allows of it."""
        up, down = object_at(spec, "behavior", "scaleUp"), object_at(spec, "behavior", "scaleDown")
        down_s = integer_at(down, _WINDOW, default=SCALE_DOWN_WINDOW_S)
        stable = max([wanted, *_since(self._wanted, now - down_s)])
        stabilized = "ScaleDownStabilized"
        if up or down:
            lowest = min([wanted, *_since(self._wanted, now - integer_at(up, _WINDOW))])
            stable = min(max(current, lowest), stable)
            stabilized = "ScaleUpStabilized" if wanted >= current else stabilized
            floor = current - self._step(down, current, now, sign=-1)
            ceiling = current + self._step(up, current, now, sign=1)
        else:
            floor, ceiling = 0, max(2 * current, _DEFAULT_LIMIT_MIN)
        self._wanted.append((now, wanted))
        least, most = integer_at(spec, "minReplicas", default=1), integer_at(spec, "maxReplicas")
        count = max(min(stable, ceiling, most), floor, least)
        limited = ""
        if count < stable:
            limited = "TooManyReplicas" if count == most else "ScaleUpLimit"
        elif count > stable:
            limited = "TooFewReplicas" if count == least else "ScaleDownLimit"
        return Decision(count, stabilized if stable != wanted else "", limited)

    def _step(self, rules: JsonObject, current: int, now: float, *, sign: int) -> int:
        """Return by how many replicas the policies let the count move now."""
        if rules.get("selectPolicy") == "Disabled":
            return 0
        steps = []
        for policy in list_at(rules, "policies"):
            start = current - sum(_since(self._changes, now - policy["periodSeconds"]))
            if policy["type"] == "Pods":
                end: int = start + sign * policy["value"]
            else:
                exact = start * (1 + sign * policy["value"] / 100)
                end = math.ceil(exact) if sign > 0 else int(exact)
            steps.append(max(0, sign * (end - current)))
        return (min if rules.get("selectPolicy") == "Min" else max)(steps, default=0)


def _since(records: deque[tuple[float, int]], start: float) -> list[int]:
    return [value for at, value in records if at > start]
