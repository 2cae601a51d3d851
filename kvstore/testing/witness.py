"""Watches the keys of one example of a consistency test, to learn of every change."""

import threading
import time
from dataclasses import replace

from kvstore.base.errors import KvstoreError
from kvstore.base.key_range import KeyRange
from kvstore.check import History, ResponseKind, Watch
from kvstore.check.json_value import Fields
from kvstore.client import Client, KeyValue
from kvstore.testing.completion import last_revision, unclaimed_revisions, used_ranges
from kvstore.testing.history_fields import text_of
from kvstore.testing.recording import RecordingClient, SharedRecorder

_CATCH_UP_S = 30.0
_QUIET_S = 0.25
"""A watch is asked for progress only after this much silence. Before 3.5.13, etcd's response can
overtake the events of a watch that is catching up, which it sends every 0.1 s."""


class NotWitnessed(KvstoreError):
    """Some changes cannot be read: they are compacted, forbidden, or the store is unavailable."""


class Witness:
    """Follows the example's own keys as they change, and looks up any others afterwards."""

    def __init__(self, client: Client, own: KeyRange, start_revision: int) -> None:
        """`own` has no keys at `start_revision`."""
        self._client = client
        self._own = own
        self._start_revision = start_revision
        self._followers = {own: _Follower(client, own, start_revision)}

    def start_keys(self, history: History) -> tuple[Fields, ...]:
        """Return the key-values that the history uses and that existed when it began.

        Raises:
            NotWitnessed: they cannot be read.
        """
        others = (keys for keys in used_ranges(history, self._own) if keys != self._own)
        try:
            return tuple(
                _fields(kv)
                for keys in others
                for kv in self._client.scan(keys, revision=self._start_revision)
            )
        except KvstoreError as error:
            raise NotWitnessed(f"the initial keys cannot be read: {error}") from error

    def watches(self, history: History, *, even_if_claimed: bool = False) -> list[Watch]:
        """Return watches that reported all changes of the history's keys, if it needs any.

        Raises:
            NotWitnessed: a watch failed, or did not catch up.
        """
        if not (even_if_claimed or unclaimed_revisions(history)):
            return []
        until = last_revision(history)
        ranges = used_ranges(history, self._own)
        for keys in ranges:
            if keys not in self._followers:
                self._followers[keys] = _Follower(self._client, keys, self._start_revision)
            self._followers[keys].stop_at(until)
        deadline = time.monotonic() + _CATCH_UP_S
        return [watch for keys in ranges for watch in self._followers[keys].result(deadline)]

    def close(self) -> None:
        """Stop watching."""
        for follower in self._followers.values():
            follower.close()


class _Follower:
    """Reads one recorded watch on its own thread."""

    def __init__(self, client: Client, keys: KeyRange, start_revision: int) -> None:
        self._recorder = SharedRecorder(start_revision=start_revision)
        recording = RecordingClient(client, self._recorder, "(witness)")
        self._watch = recording.watch(keys, start_revision=start_revision + 1)
        self._reached = start_revision
        self._until: int | None = None
        self._error: KvstoreError | None = None
        self._is_done = threading.Event()
        self._thread = threading.Thread(target=self._run, name="kvstore-witness", daemon=True)
        self._thread.start()

    def stop_at(self, revision: int) -> None:
        self._until = revision

    def result(self, deadline: float) -> list[Watch]:
        until = self._until
        assert until is not None, "stop_at comes first"
        if self._reached < until:
            self._is_done.wait(deadline - time.monotonic())
        if self._reached < until:
            why = self._error or f"it stayed at revision {self._reached}"
            raise NotWitnessed(f"the test's watch did not reach revision {until}: {why}")
        return [_up_to(watch, until) for watch in self._recorder.history().watches]

    def close(self) -> None:
        self._watch.close()
        self._thread.join()

    def _run(self) -> None:
        watch = self._watch
        try:
            while not watch.is_closed and (self._until is None or self._reached < self._until):
                if (batch := watch.next_batch(_QUIET_S)) is not None:
                    self._reached = max(self._reached, batch.revision)
                elif self._until is not None:
                    watch.request_progress()
        except KvstoreError as error:
            self._error = error
        finally:
            self._is_done.set()


def _up_to(watch: Watch, until: int) -> Watch:
    """Return a watch as if the store had stopped at `until`, with its events only."""
    responses = []
    for response in watch.responses:
        events = tuple(event for event in response.events if event.revision <= until)
        if events or response.kind is ResponseKind.CREATED:
            revision = min(response.revision, until)
            responses.append(replace(response, events=events, revision=revision))
    return replace(watch, responses=tuple(responses))


def _fields(kv: KeyValue) -> Fields:
    return {
        "key": text_of(kv.key),
        "value": text_of(kv.value),
        "create_revision": kv.create_revision,
        "mod_revision": kv.mod_revision,
        "version": kv.version,
        "lease": kv.lease,
    }
