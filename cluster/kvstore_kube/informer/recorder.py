"""Records Events, as shown by `kubectl describe` and `kubectl events`.

A repeated event is one object with a count. Recording never fails or blocks: an event that cannot
be written is only logged, and new events are dropped while the queue is full.
"""

import asyncio
import logging
from collections import OrderedDict
from typing import NamedTuple, Protocol

from kvstore.base.clock import Clock
from kvstore.base.entropy import Entropy
from kvstore_kube.informer.api import (
    Api,
    ApiError,
    Ignoring,
    PatchKind,
    Ref,
    Unreachable,
    is_not_found,
)
from kvstore_kube.informer.resources import EVENTS
from kvstore_kube.kube_api.accessors import name_of, namespace_of, uid_of
from kvstore_kube.kube_api.objects import JsonObject, string_at
from kvstore_kube.kube_api.times import timestamp

logger = logging.getLogger(__name__)

_PENDING_MAX = 1000
_REMEMBERED_MAX = 4096


class EventSink(Protocol):
    """Receives the events of a component."""

    def normal(self, involved: JsonObject, reason: str, message: str) -> None:
        """Record an event of type Normal."""
        ...

    def warning(self, involved: JsonObject, reason: str, message: str) -> None:
        """Record an event of type Warning."""
        ...


class _Event(NamedTuple):
    involved: JsonObject
    type: str
    reason: str
    message: str


class _Written(NamedTuple):
    name: str
    times: int


class Recorder:
    """Queues the core/v1 Events of one component; `run` writes them."""

    def __init__(
        self, api: Api, clock: Clock, entropy: Entropy, component: str, *, host: str = ""
    ) -> None:
        self._api = api
        self._clock = clock
        self._entropy = entropy
        self._source = {"component": component} | ({"host": host} if host else {})
        self._pending: asyncio.Queue[_Event] = asyncio.Queue(_PENDING_MAX)
        self._written: OrderedDict[tuple[str, ...], _Written] = OrderedDict()

    def normal(self, involved: JsonObject, reason: str, message: str) -> None:
        """Record an event of type Normal."""
        self._enqueue(_Event(reference_to(involved), "Normal", reason, message))

    def warning(self, involved: JsonObject, reason: str, message: str) -> None:
        """Record an event of type Warning."""
        self._enqueue(_Event(reference_to(involved), "Warning", reason, message))

    async def run(self) -> None:
        """Write events until cancelled."""
        while True:
            event = await self._pending.get()
            try:
                await self.write(event)
            except (ApiError, Unreachable) as error:
                logger.warning("event lost", extra={"reason": event.reason, "error": str(error)})

    async def drain(self) -> None:
        """Write all queued events, then return."""
        while not self._pending.empty():
            await self.write(self._pending.get_nowait())

    def _enqueue(self, event: _Event) -> None:
        try:
            self._pending.put_nowait(event)
        except asyncio.QueueFull:
            logger.warning("event dropped: the queue is full", extra={"reason": event.reason})

    async def write(self, event: _Event) -> None:
        """Write one event, or increment its count if it was written before."""
        namespace = string_at(event.involved, "namespace") or "default"
        key = (string_at(event.involved, "uid"), event.type, event.reason, event.message)
        written = self._written.get(key)
        if written is not None:
            with Ignoring(is_not_found):
                await self._count(namespace, written)
                self._remember(key, _Written(written.name, written.times + 1))
                return
        name = f"{string_at(event.involved, 'name')}.{self._entropy.bits(64):016x}"
        await self._api.create(EVENTS, self._event(name, namespace, event))
        self._remember(key, _Written(name, 1))

    async def _count(self, namespace: str, written: _Written) -> None:
        change = {"count": written.times + 1, "lastTimestamp": timestamp(self._clock.unix())}
        await self._api.patch(Ref(EVENTS, namespace, written.name), change, kind=PatchKind.MERGE)

    def _remember(self, key: tuple[str, ...], written: _Written) -> None:
        self._written[key] = written
        self._written.move_to_end(key)
        if len(self._written) > _REMEMBERED_MAX:
            self._written.popitem(last=False)

    def _event(self, name: str, namespace: str, event: _Event) -> JsonObject:
        now = timestamp(self._clock.unix())
        return {
            "apiVersion": "v1",
            "kind": "Event",
            "metadata": {"name": name, "namespace": namespace},
            "involvedObject": event.involved,
            "type": event.type,
            "reason": event.reason,
            "message": event.message,
            "source": self._source,
            "reportingComponent": self._source["component"],
            "reportingInstance": self._source.get("host", ""),
            "count": 1,
            "firstTimestamp": now,
            "lastTimestamp": now,
        }


def reference_to(value: JsonObject) -> JsonObject:
    """Return an ObjectReference to an object, which must include its apiVersion and kind."""
    reference = {
        "apiVersion": string_at(value, "apiVersion"),
        "kind": string_at(value, "kind"),
        "namespace": namespace_of(value),
        "name": name_of(value),
        "uid": uid_of(value),
        "resourceVersion": string_at(value, "metadata", "resourceVersion"),
    }
    return {name: text for name, text in reference.items() if text}
