"""Classifies requests by FlowSchema, and limits the concurrency of each priority level.

Long-running requests (watch, log, exec and the like) are exempt. The total number of seats is the
sum of `--max-requests-inflight` and `--max-mutating-requests-inflight`; 0 means no limit. A level
whose seats are taken borrows the idle ones that other levels may lend.
"""

from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager
from functools import partial

from kvstore_kube.apiserver.flow_control.fair_queue import FairQueue, Rejected
from kvstore_kube.apiserver.request.deadline import CONNECTING
from kvstore_kube.apiserver.request.info import RequestInfo
from kvstore_kube.apiserver.request.user import User, service_account_of
from kvstore_kube.apiserver.storage.watch_cache import WatchCache
from kvstore_kube.kube_api import default_levels, flow_control
from kvstore_kube.kube_api.errors import too_many_requests
from kvstore_kube.kube_api.flow_control import FlowSchema, Level, RequestAttributes
from kvstore_kube.kube_api.objects import JsonObject

WAIT_S_MAX = 60.0
_WAIT_SHARE = 0.25
"""The part of its timeout that a request may spend in a queue."""
_PARTITIONS = ("flowschemas", "prioritylevelconfigurations")
_LAST_DEFAULT = "catch-all"


class FlowControl:
    """The priority levels, each with its queue."""

    def __init__(self, cache: WatchCache, *, root: str, seats: int) -> None:
        self._cache = cache
        self._root = root
        self._seats = seats
        self._seen: tuple[object, ...] = ()
        self._schemas: list[FlowSchema] = []
        self._levels: dict[str, Level] = {}
        self._queues: dict[str, FairQueue] = {}

    @asynccontextmanager
    async def served(
        self, user: User, info: RequestInfo, *, timeout_s: float | None
    ) -> AsyncIterator[Mapping[str, str]]:
        """Hold a seat during the block; yield the headers that name the FlowSchema and level.

        Raises:
            ApiError: 429, there are too many requests.
        """
        self._refresh()
        digest = _digest(user, info)
        schema = next((schema for schema in self._schemas if schema.matches(digest)), None)
        if schema is None or info.subresource in CONNECTING:
            yield {}
            return
        level = self._levels[schema.level]
        headers = {
            "X-Kubernetes-Pf-Flowschema-Uid": schema.uid,
            "X-Kubernetes-Pf-Prioritylevel-Uid": level.uid,
        }
        if level.is_exempt or info.verb == "watch" or not self._seats:
            yield headers
            return
        wait_s = WAIT_S_MAX if timeout_s is None else min(timeout_s * _WAIT_SHARE, WAIT_S_MAX)
        try:
            async with self._queues[level.name].seat(schema.flow(digest), timeout_s=wait_s):
                yield headers
        except Rejected:
            raise too_many_requests("Too many requests, please try again later.") from None
        finally:
            for queue in self._queues.values():  # another level may borrow the seat
                queue.dispatch()

    def _may_borrow(self, name: str) -> bool:
        """Whether a level may exceed its own seats by one more.

        A lender never waits for its seats to come back, so the total may be exceeded for a while.
        """
        level, own = self._levels.get(name), self._queues[name]
        if level is None or sum(queue.taken for queue in self._queues.values()) >= self._seats:
            return False
        percent_max = level.borrowing_percent_max
        if percent_max is not None and own.taken >= own.seats * (1 + percent_max / 100):
            return False
        spare = 0  # the idle seats that may be lent, less those that are borrowed
        for lender in self._levels.values():
            queue = self._queues[lender.name]
            spare += min(queue.seats - queue.taken, queue.seats * lender.lendable_percent // 100)
        return spare > 0

    def _refresh(self) -> None:
        seen = tuple(self._cache.changed(f"{self._root}{partition}/") for partition in _PARTITIONS)
        if seen == self._seen:
            return
        self._seen = seen
        found, configured = (
            [entry.decoded() for entry in self._cache.range(f"{self._root}{partition}/")]
            for partition in _PARTITIONS
        )
        # The catch-all schema is the last default that bootstrap creates.
        if _LAST_DEFAULT not in {obj["metadata"]["name"] for obj in found}:
            result = list(default_levels.objects())
            found, configured = _of(result, "FlowSchema"), _of(result, "PriorityLevelConfiguration")
        self._levels = flow_control.levels(configured)
        self._schemas = [
            schema for schema in flow_control.schemas(found) if schema.level in self._levels
        ]
        self._resize()

    def _resize(self) -> None:
        """Recompute each level's seats. Running and queued requests are not affected."""
        shares = sum(level.shares for level in self._levels.values() if not level.is_exempt)
        for level in self._levels.values():
            empty = FairQueue(0, waiting_max=0, may_borrow=partial(self._may_borrow, level.name))
            queue = self._queues.setdefault(level.name, empty)
            queue.seats = level.seats(self._seats, shares)
            queue.waiting_max = level.waiting_max


def _of(objects: list[JsonObject], kind: str) -> list[JsonObject]:
    return [obj for obj in objects if obj["kind"] == kind]


def _digest(user: User, info: RequestInfo) -> RequestAttributes:
    resource = f"{info.resource}/{info.subresource}" if info.subresource else info.resource
    return RequestAttributes(
        user=user.name,
        groups=user.groups,
        account=service_account_of(user.name),
        verb=info.verb,
        group=info.group,
        resource=resource,
        namespace=info.namespace,
        path=info.path,
    )
