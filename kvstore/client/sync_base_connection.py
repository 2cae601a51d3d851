# Generated from async_base_connection.py by tools/generate_sync_client.py; do not edit.
"""Retries, failover and login for the blocking client, independent of the transport."""

import math
from abc import ABC, abstractmethod
from collections.abc import Sequence
from dataclasses import replace
from typing import TypeVar

from google.protobuf.message import Message

from kvstore.base.clock import Clock
from kvstore.base.errors import (
    AuthenticationFailed,
    Code,
    RequestRefused,
    RpcError,
    UnknownRequestId,
)
from kvstore.client import calls, request_ids
from kvstore.client.calls import Call, Effect
from kvstore.client.compatibility import log_warning
from kvstore.client.endpoints import (
    Attempts,
    ConnectionState,
    Credentials,
    Endpoint,
    Metadata,
    Timing,
    Tls,
)
from kvstore.client.errors import (
    CLOSED,
    DEADLINE_EXCEEDED,
    AttemptFailed,
    ClientClosed,
    ConnectionFailed,
    Failed,
    WriteOutcomeUnknown,
    authentication_is_off,
    could_not_connect,
)
from kvstore.client.sync_runtime import Mutex, Signal
from kvstore.wire.request_id import ALIASES, TICKET_METHOD

Reply = TypeVar("Reply", bound=Message)
Result = TypeVar("Result")

_TICKETS_PER_WRITE = 2
_TICKET_WAIT_S = 0.5
"""How long a write waits for another one's request for a ticket, before it sends its own."""
_TICKET_TIMEOUT_S = 2.0
"""A proxy may fail this one method as if the cluster were down, so the write must have its turn."""


class BaseConnection(ConnectionState, ABC):
    """Chooses endpoints and manages the auth token. Subclasses implement the transport."""

    def __init__(
        self,
        endpoints: Sequence[str],
        *,
        tls: Tls | None,
        credentials: Credentials,
        timing: Timing,
        clock: Clock,
    ) -> None:
        super().__init__(endpoints, tls=tls, credentials=credentials, timing=timing, clock=clock)
        self._login_lock = Mutex()
        self.failed_attempts = 0
        """Grows with each failed or stalled attempt, whose request may still be on its way."""
        self._ticket_request: dict[None, Signal] = {}
        """Signals the end of the request in progress. A dict, because `setdefault` is atomic."""
        self._request_ids = request_ids.RequestIds()

    @abstractmethod
    def send(
        self,
        call: Call[Reply, Result],
        endpoint: Endpoint,
        timeout_s: float,
        metadata: Metadata = (),
    ) -> Reply:
        """Send `call` to `endpoint` once.

        Raises:
            AttemptFailed: the status is not OK.
        """

    @abstractmethod
    def pause(self, seconds: float) -> None:
        """Sleep before the next attempt."""

    def exchange(self, call: Call[Reply, Result], timeout_s: float) -> Reply:
        """Send `call`, with retries and failover, and return its response.

        Raises:
            RpcError: see `kvstore.client.errors`.
        """
        if timeout_s <= 0:
            raise Failed(Code.DEADLINE_EXCEEDED, DEADLINE_EXCEEDED)
        began = self.clock.monotonic()
        takes_id = call.effect is Effect.ONCE and call.method in ALIASES and not call.endpoint
        for _ in range(_TICKETS_PER_WRITE if takes_id and request_ids.are_used() else 0):
            ids = self._request_ids
            if ids.renew_at <= began:
                self._renew_ticket(began, timeout_s)
            if not (ticket := ids.ticket):
                return self._write_without_id(call, began, timeout_s)
            request_id = ids.take(ticket)
            try:
                return self._retry(calls.with_id(call, request_id), began, timeout_s)
            except RequestRefused as refusal:
                # No copy has been applied, or this would be an unknown outcome.
                if not isinstance(refusal, UnknownRequestId) and refusal.code != Code.UNIMPLEMENTED:
                    raise
                ids.refused(ticket)
            finally:
                ids.release(request_id)
        return self._retry(call, began, timeout_s)

    def _write_without_id(self, call: Call[Reply, Result], began: float, timeout_s: float) -> Reply:
        sent_at = self.clock.monotonic()
        try:
            return self._retry(call, began, timeout_s)
        finally:
            self._request_ids.wrote_without_id(took_s=self.clock.monotonic() - sent_at)

    def _renew_ticket(self, began: float, timeout_s: float) -> None:
        ids, requests, now = self._request_ids, self._ticket_request, self.clock.monotonic
        timeout_s = min(timeout_s / 2, _TICKET_TIMEOUT_S)
        if not self.has_connected and self.timing.first_connect_timeout_s is not None:
            timeout_s = min(timeout_s, self.timing.first_connect_timeout_s)
        own = Signal()
        try:
            if (ended := requests.setdefault(None, own)) is not own:
                ended.wait(min(_TICKET_WAIT_S, timeout_s / 2))
            if ids.renew_at <= began:
                call, ids.issuer = calls.ticket(), None
                ids.renewed(call.decode(self._retry(call, began, timeout_s)), now())
        except RpcError as error:
            if error.code is Code.CANCELLED or isinstance(error, AuthenticationFailed):
                raise
            # From etcd, a proxy or a full disk. The write gets its own error, if there is one.
            is_supported = error.code != Code.UNIMPLEMENTED
            waited_s = 0.0 if isinstance(error, ConnectionFailed) else now() - began
            ids.renewed(b"", now(), is_supported=is_supported, waited_s=waited_s)
        finally:
            if requests.get(None) is own:
                del requests[None]
                own.set()

    def _retry(self, call: Call[Reply, Result], began: float, timeout_s: float) -> Reply:
        now = self.clock.monotonic
        rotation = self.rotation_for(call.endpoint)
        attempts = Attempts(
            call.effect,
            rotation,
            now=began,
            timeout_s=timeout_s,
            needs_leader=len(rotation.endpoints) > 1 and call.needs_leader,
        )
        while True:
            try:
                reply = self._attempt(call, attempts)
            except AttemptFailed as failure:
                self.failed_attempts += 1
                self.has_connected |= not could_not_connect(failure.text)
                attempts.may_be_applied |= failure.was_sent_elsewhere and not attempts.is_logging_in
                limit_s = self.timeout_after(failure.text, timeout_s)
                pause_s = attempts.failed(failure.code, failure.text, now=now(), timeout_s=limit_s)
                if call.method != TICKET_METHOD:  # its timeout is not the caller's
                    waited_s = now() - began
                    self.warn_if_unreached(failure.text, waited_s=waited_s, timeout_s=timeout_s)
            except ClientClosed as closed:
                if call.request_id and attempts.may_be_applied:
                    raise WriteOutcomeUnknown(Code.CANCELLED, CLOSED) from closed
                raise
            else:
                self.has_connected = True
                return reply
            if call.request_id and attempts.may_be_applied:
                call = replace(call, is_copy=True)
            self.pause(pause_s)

    def warn_if_unreached(self, failure: str, *, waited_s: float, timeout_s: float) -> None:
        """Log the `unreached_warning`, if it is due."""
        if warning := self.unreached_warning(failure, waited_s=waited_s, timeout_s=timeout_s):
            log_warning(warning)

    def _attempt(self, call: Call[Reply, Result], attempts: Attempts) -> Reply:
        if attempts.needs_token:
            attempts.needs_token = False
            self.forget_token(attempts.metadata)
        attempts.metadata = self._token
        if self._credentials is not None and not attempts.metadata:
            attempts.is_logging_in = True
            attempts.metadata = self.metadata(
                attempts.endpoint,
                attempts.extra_metadata,
                timeout_s=attempts.remaining_s(self.clock.monotonic()),
            )
        attempts.is_logging_in = False
        remaining_s = attempts.remaining_s(self.clock.monotonic())
        metadata = attempts.metadata + attempts.extra_metadata + call.metadata
        return self.send(call, attempts.endpoint, remaining_s, metadata)

    def metadata(
        self, endpoint: Endpoint, for_login: Metadata = (), *, timeout_s: float = math.inf
    ) -> Metadata:
        """Return the auth metadata, logging in first if necessary.

        That takes at most `timeout_s` seconds, and at most `timing.timeout_s`.

        Raises:
            AttemptFailed: the login failed or was refused.
        """
        if self._credentials is None or self._token:
            return self._token
        # Concurrent calls share one login, because password hashing is deliberately slow.
        began = self.clock.monotonic()
        timeout_s = min(timeout_s, self.timing.timeout_s)
        lock = self._login_lock
        has_lock = lock.acquire(timeout_s)
        left_s = timeout_s - (self.clock.monotonic() - began)
        try:
            return self._token or self._log_in(endpoint, max(left_s, 0.001), for_login)
        finally:
            if has_lock:
                lock.release()

    def _log_in(self, endpoint: Endpoint, timeout_s: float, metadata: Metadata) -> Metadata:
        assert self._credentials is not None
        call = calls.authenticate(*self._credentials)
        try:
            token = call.decode(self.send(call, endpoint, timeout_s, metadata))
        except AttemptFailed as failure:
            if not authentication_is_off(failure.text):
                raise
            return ()
        self._token = (("token", token),)
        return self._token
