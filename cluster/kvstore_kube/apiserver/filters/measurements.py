"""The counters and histograms behind `/metrics`, with kube-apiserver's labels and buckets."""

from collections import Counter
from collections.abc import Callable
from typing import NamedTuple

from kvstore.base.histogram import Histogram
from kvstore_kube.apiserver.exchange import Admission

SERIES_MAX = 5000
"""CRDs and webhooks come and go, so label sets beyond this many are counted as `other`."""
_DURATION_BOUNDS_S = (
    *(0.005, 0.025, 0.05, 0.1, 0.2, 0.4, 0.6, 0.8, 1, 1.25, 1.5),
    *(2, 3, 4, 5, 6, 8, 10, 15, 20, 30, 45, 60),
)
_SIZE_BOUNDS_BYTES = tuple(10**power for power in range(3, 10))
_STEP_BOUNDS_S = (0.005, 0.025, 0.1, 0.5, 1, 2.5)
_WEBHOOK_BOUNDS_S = (*_STEP_BOUNDS_S, 10, 25)


class Labels(NamedTuple):
    """The labels of a request, by their names in the metrics."""

    verb: str
    group: str = ""
    version: str = ""
    resource: str = ""
    subresource: str = ""
    scope: str = ""
    component: str = ""
    dry_run: str = ""


class Series:
    """The measurements of the requests that have the same labels."""

    def __init__(self) -> None:
        self.codes: Counter[int] = Counter()
        self.durations_s = Histogram(_DURATION_BOUNDS_S)
        self.sizes_bytes = Histogram(_SIZE_BOUNDS_BYTES)
        self.open = 0
        """The number of long-running requests in progress."""


class Measurements:
    """Everything that is counted."""

    def __init__(self) -> None:
        self.requests: dict[Labels, Series] = {}
        self.admissions: dict[Admission, Histogram] = {}
        self.in_flight = {"readOnly": 0, "mutating": 0}
        self.counters: dict[str, tuple[str, Callable[[], int]]] = {}
        """The counters of other filters, by name: the help text and the value."""

    def series(self, labels: Labels) -> Series:
        """Return the series for these labels, or the one for the overflow."""
        if labels not in self.requests and len(self.requests) >= SERIES_MAX:
            labels = Labels("other")
        if labels not in self.requests:
            self.requests[labels] = Series()
        return self.requests[labels]

    def admitted(self, admission: Admission, duration_s: float) -> None:
        """Count an admission phase or a webhook call."""
        is_full = len(self.admissions) >= SERIES_MAX
        if is_full and admission.webhook and admission not in self.admissions:
            admission = admission._replace(webhook="other")
        if admission not in self.admissions:
            bounds = _WEBHOOK_BOUNDS_S if admission.webhook else _STEP_BOUNDS_S
            self.admissions[admission] = Histogram(bounds)
        self.admissions[admission].observe(duration_s)
