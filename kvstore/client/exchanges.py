"""Sends a call, to several endpoints if needed, until there is a reply. Blocking."""

import threading
from abc import ABC, abstractmethod
from collections.abc import Sequence
from typing import TypeVar

from google.protobuf.message import Message

from kvstore.base.clock import Clock
from kvstore.client import calls
from kvstore.client.calls import Call
from kvstore.client.endpoints import (
    Attempts,
    Credentials,
    Endpoint,
    Identity,
    Metadata,
    Timing,
    Tls,
)
from kvstore.client.errors import Unanswered, authentication_is_off

Reply = TypeVar("Reply", bound=Message)
Result = TypeVar("Result")


class Exchanges(Identity, ABC):
    """The choice between endpoints, and the token; how a call is sent is left to a subclass."""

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
        self._logging_in = threading.Lock()

    @abstractmethod
    def send(
        self,
        call: Call[Reply, Result],
        endpoint: Endpoint,
        timeout_s: float,
        metadata: Metadata = (),
    ) -> Reply:
        """Send `call` once, to `endpoint`.

        Raises:
            Unanswered: it has another status than OK.
        """

    @abstractmethod
    def pause(self, seconds: float) -> None:
        """Wait before the next attempt."""

    def exchange(self, call: Call[Reply, Result], timeout_s: float) -> Reply:
        """Carry one call to its reply.

        Raises:
            RpcError: see `kvstore.client.errors`.
        """
        now = self.clock.monotonic
        attempts = Attempts(call.effect, self.rotation, now=now(), timeout_s=timeout_s)
        while True:
            try:
                return self._attempt(call, attempts)
            except Unanswered as failure:
                self.pause(attempts.failed(failure.code, failure.text, now=now()))

    def _attempt(self, call: Call[Reply, Result], attempts: Attempts) -> Reply:
        if attempts.needs_token:
            attempts.needs_token = False
            self.forget_token(attempts.metadata)
        attempts.metadata = self.metadata(attempts.endpoint, attempts.extra_metadata)
        remaining_s = attempts.remaining_s(self.clock.monotonic())
        metadata = attempts.metadata + attempts.extra_metadata
        return self.send(call, attempts.endpoint, remaining_s, metadata)

    def metadata(self, endpoint: Endpoint, for_login: Metadata = ()) -> Metadata:
        """Return what identifies us; logs in first if it must, in `timing.timeout_s` at most.

        Raises:
            Unanswered: that was refused, or failed.
        """
        if self._credentials is None or self._token:
            return self._token
        # One login serves all waiting calls: checking a password takes servers long, on purpose.
        began = self.clock.monotonic()
        is_alone = self._logging_in.acquire(timeout=self.timing.timeout_s)
        left_s = self.timing.timeout_s - (self.clock.monotonic() - began)
        try:
            return self._token or self._log_in(endpoint, max(left_s, 0.001), for_login)
        finally:
            if is_alone:
                self._logging_in.release()

    def _log_in(self, endpoint: Endpoint, timeout_s: float, metadata: Metadata) -> Metadata:
        assert self._credentials is not None
        call = calls.authenticate(*self._credentials)
        try:
            token = call.decode(self.send(call, endpoint, timeout_s, metadata))
        except Unanswered as failure:
            if not authentication_is_off(failure.text):
                raise
            return ()
        self._token = (("token", token),)
        return self._token
