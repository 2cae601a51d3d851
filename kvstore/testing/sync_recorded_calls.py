# Generated from async_recorded_calls.py by tools/generate_sync_client.py; do not edit.
"""Records the calls of a subclass or wrapper of the blocking client, with what they return.

Its requests would not do: a client with a stale cache sends none.
"""

import inspect
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import partial
from typing import Any, TypeVar

from kvstore.client import Client, Comparison, Get, Keys, Operation, Text, Txn, calls, values
from kvstore.client.calls import Call
from kvstore.client.leasing import new_lease_id
from kvstore.client.operations import LeaseId, listed, txn_request
from kvstore.testing.responses import response_of
from kvstore.testing.taps import RequestTap, Taps

Result = TypeVar("Result")


@dataclass(frozen=True, slots=True)
class RecordedCalls:
    """Calls the methods of `client`, and records each call as one operation.

    Only the options that the caller gave are passed on, since a wrapper may not know the others.
    """

    client: Any
    taps: Taps
    prefix: bytes
    """The client's namespace."""

    def get(self, key: Text, **options: Any) -> values.KeyValue | None:
        """Call the client's own `get`, or else its `range`, whose result has a revision."""
        if inspect.getattr_static(self.client, "get", Client.get) is Client.get:
            return next(iter((self.range(key, **options)).kvs), None)
        revision, serializable = options.get("revision", 0), options.get("serializable", False)
        call = calls.get(key, revision=revision, serializable=serializable)
        return self._record(call, partial(self.client.get, key, **options))

    def range(self, keys: Keys, **options: Any) -> values.RangeResult:
        """Record `range`."""
        make = partial(self.client.range, keys, **options)
        serializable = options.pop("serializable", False)
        request = calls.range_request(Get(keys, **options), serializable=serializable)
        return self._record(calls.range_call(request), make)

    def put(self, key: Text, value: Text, **options: Any) -> values.PutResult:
        """Record `put`, and before it the grant for a `ttl`, which its result would not show."""
        ttl = options.get("ttl")
        if ttl is not None and ttl > 0 and not options.get("lease"):
            options["lease"] = (self.grant(options.pop("ttl"))).lease_id
        lease, previous = options.get("lease", 0), options.get("previous", False)
        call = calls.put(key, value, lease=lease, previous=previous)
        return self._record(call, partial(self.client.put, key, value, **options))

    def delete(self, keys: Keys, **options: Any) -> values.DeleteResult:
        """Record `delete`."""
        call = calls.delete(keys, previous=options.get("previous", False))
        return self._record(call, partial(self.client.delete, keys, **options))

    def txn(
        self,
        compare: Sequence[Comparison] = (),
        success: Sequence[Operation] = (),
        failure: Sequence[Operation] = (),
        **options: Any,
    ) -> values.TxnResult:
        """Record `txn`."""
        # Each is read twice, and may be a generator.
        compare = list(listed(compare, "compare"))
        success, failure = list(listed(success, "success")), list(listed(failure, "failure"))
        call = calls.txn_call(txn_request(Txn(compare, success, failure), self.prefix))
        make = partial(self.client.txn, compare, success, failure, **options)
        return self._record_prefixed(call, make)

    def compact(self, revision: int, **options: Any) -> values.Header:
        """Record `compact`."""
        call = calls.compact(revision, physical=False)
        return self._record(call, partial(self.client.compact, revision, **options))

    def grant(self, ttl_s: int, *, lease_id: int = 0) -> values.GrantedLease:
        """Record `grant`. The history needs the ID even if the response is lost."""
        lease_id = lease_id or new_lease_id()
        call = calls.grant(ttl_s, lease_id=lease_id)
        return self._record(call, partial(self.client.grant, ttl_s, lease_id=lease_id))

    def revoke(self, lease_id: LeaseId) -> values.Header:
        """Record `revoke`."""
        return self._record(calls.revoke(lease_id), partial(self.client.revoke, lease_id))

    def keep_alive_once(self, lease_id: LeaseId) -> int:
        """Record `keep_alive_once`."""
        make = partial(self.client.keep_alive_once, lease_id)
        return self._record(calls.keep_alive(lease_id), make)

    def time_to_live(self, lease_id: LeaseId, **options: Any) -> values.LeaseState:
        """Record `time_to_live`."""
        call = calls.time_to_live(lease_id, keys=False)
        return self._record(call, partial(self.client.time_to_live, lease_id, **options))

    def _record(self, call: Call[Any, Result], make: Callable[[], Result]) -> Result:
        prefixed = calls.prefixed(call, self.prefix) if self.prefix else call
        return self._record_prefixed(prefixed, make)

    def _record_prefixed(self, call: Call[Any, Result], make: Callable[[], Result]) -> Result:
        tap = self.taps.tap(call.method, (), "")
        if not isinstance(tap, RequestTap):
            return make()
        tap.sending(call.request.SerializeToString())
        try:
            result = make()
            response = response_of(result, call.reply_type, self.prefix)
        except BaseException as error:
            tap.raised(error)
            raise
        tap.returned(response)
        return result
