"""Logs slow and large requests with their client, their keys and their size, but no values."""

import logging
from typing import Final

from kvstore.base.limited_log import LimitedLog, log_text
from kvstore.base.limits import MIB
from kvstore.rpc.clients import Clients
from kvstore.rpc.load.request_keys import keys_of
from kvstore.wire.meters import NEVER, Meter, Meters

logger = logging.getLogger(__name__)

SLOW_S: Final = 0.3
"""etcd's default."""
LARGE_BYTES: Final = MIB
_WAITING: Final = ("/v3lockpb.Lock/Lock", "/v3electionpb.Election/Campaign")
"""The methods whose purpose is to wait."""


class RequestLog:
    """Receives the reports of `meters`."""

    def __init__(self, meters: Meters, clients: Clients, slow_s: float | None) -> None:
        """Without `slow_s`, the default applies. With it, every slower call is logged; 0 is off."""
        self._clients = clients
        self.limit = LimitedLog(meters.clock)
        self._logs_every_slow_call = slow_s is not None
        self._slow_s = SLOW_S if slow_s is None else slow_s or NEVER
        meters.slow_s, meters.large_bytes, meters.report = self._slow_s, LARGE_BYTES, self._report

    def _report(self, meter: Meter, request: bytes, sent_bytes: int, seconds: float) -> None:
        path, is_unlimited = meter.path, self._logs_every_slow_call
        if seconds > self._slow_s and (is_unlimited or path not in _WAITING):
            if is_unlimited or self.limit.admits(f"slow {path}"):
                # The message and the fields are etcd's, so that its alerts keep working.
                fields = self._fields(meter, request, sent_bytes, seconds)
                logger.warning("request stats", extra=fields)
        elif max(len(request), sent_bytes) >= LARGE_BYTES and self.limit.admits(f"large {path}"):
            logger.info("large request", extra=self._fields(meter, request, sent_bytes, seconds))

    def _fields(
        self, meter: Meter, request: bytes, sent_bytes: int, seconds: float
    ) -> dict[str, object]:
        key, range_end = keys_of(meter.path, request)
        names: dict[str, str | bytes] = {
            "user": self._clients.of_meter(meter).user,
            "key": key,
            "range end": range_end,
        }
        return {
            "response type": meter.path,
            "time spent": f"{seconds * 1000:.3f}ms",
            "remote": meter.origin.address,
            **{field: log_text(name) for field, name in names.items() if name},
            "request size": len(request),
            "response size": sent_bytes,
        }
