"""Resolves host names with the system's resolver.

A lookup can block for 30 seconds and cannot be interrupted, so code on the event loop runs it
through `run_in_thread`. The number of these threads is bounded, and they do not delay the exit of
the process.
"""

import asyncio
import contextlib
import logging
import socket
import threading
from collections.abc import Callable, Sequence
from ipaddress import ip_address
from typing import TypeVar

from kvstore.base.clock import Clock, SystemClock
from kvstore.base.urls import Url, url

logger = logging.getLogger(__name__)

_Result = TypeVar("_Result")

_LOOKUPS_MAX = 64
_slots = threading.BoundedSemaphore(_LOOKUPS_MAX)
_TIMEOUT_S = 30.0
_RETRY_S = 1.0
"""etcd's timeout and retry interval for a name that does not resolve yet, such as a new pod's."""
_pause = threading.Event().wait
"""Sleeps for the given time, since the event is never set."""
_LOCALHOST = frozenset(map(ip_address, ("127.0.0.1", "::1")))


async def run_in_thread(lookup: Callable[[], _Result]) -> _Result:
    """Call `lookup` in a daemon thread; return its result, or raise its exception.

    Raises:
        OSError: too many lookups are in progress.
    """
    loop = asyncio.get_running_loop()
    future: asyncio.Future[_Result] = loop.create_future()

    def deliver(result: _Result | None, problem: Exception | None) -> None:
        if future.done():
            return  # the caller was canceled
        if problem is not None:
            future.set_exception(problem)
        else:
            future.set_result(result)  # type: ignore[arg-type]  # it is set if there is no error

    def run() -> None:
        result: _Result | None = None
        problem: Exception | None = None
        try:
            result = lookup()
        except Exception as error:  # re-raised in the caller
            problem = error
        finally:
            _slots.release()
        with contextlib.suppress(RuntimeError):  # the loop is closed
            loop.call_soon_threadsafe(deliver, result, problem)

    if not _slots.acquire(blocking=False):
        raise OSError("too many DNS lookups in progress")
    threading.Thread(target=run, name="names", daemon=True).start()
    return await future


def addresses_of(host: str) -> frozenset[object]:
    """Return the IP addresses of a host name or of an IP address literal.

    Raises:
        OSError: the name does not resolve.
    """
    if host == "localhost":
        return _LOCALHOST
    with contextlib.suppress(ValueError):
        return frozenset({ip_address(host)})
    entries = socket.getaddrinfo(host, None, type=socket.SOCK_STREAM)
    return frozenset(ip_address(str(entry[4][0])) for entry in entries)


def names_in_hosts(address: str) -> frozenset[str]:
    """Look up the names of an address with the system's resolver: `/etc/hosts`, then DNS."""
    try:
        name, aliases, _ = socket.gethostbyaddr(address)
    except OSError:
        return frozenset()
    return frozenset((name, *aliases))


def names_in_dns(address: str) -> frozenset[str]:
    """Return all PTR names of an address; the system's resolver may return only one.

    Empty if there are none, or dnspython is not installed.
    """
    try:
        import dns.exception  # noqa: PLC0415  # optional dependency
        import dns.resolver  # noqa: PLC0415
    except ImportError:
        return frozenset()
    try:
        answer = dns.resolver.resolve_address(address)
    except dns.exception.DNSException:
        return frozenset()
    return frozenset(item.target.to_text(omit_final_dot=True) for item in answer)


class UrlComparer:
    """Compares URLs by the addresses that they resolve to, as etcd does.

    It retries unresolvable names for up to 30 seconds in total, so do not use it on the event loop.
    """

    def __init__(
        self,
        *,
        timeout_s: float = _TIMEOUT_S,
        clock: Clock | None = None,
        look_up: Callable[[str], frozenset[object]] = addresses_of,
        pause: Callable[[float], object] = _pause,
    ) -> None:
        self._clock = clock or SystemClock()
        self._deadline = self._clock.monotonic() + timeout_s
        self._look_up = look_up
        self._pause = pause
        self._known: dict[str, frozenset[object]] = {}
        self.difference = ""
        """Why the last comparison failed, in etcd's wording."""

    def are_same(self, some: Sequence[str], others: Sequence[str]) -> bool:
        """Whether the two lists resolve to the same addresses; equal URLs are not resolved."""
        some_urls, other_urls = sorted(map(url, some), key=str), sorted(map(url, others), key=str)
        if len(some_urls) != len(other_urls):
            self.difference = f"len({_listed(some_urls)}) != len({_listed(other_urls)})"
            return False
        if sorted(map(_port, some_urls)) != sorted(map(_port, other_urls)):
            pairs = zip(some_urls, other_urls, strict=True)
            first, second = next(pair for pair in pairs if pair[0] != pair[1])
            self.difference = f'resolved urls: "{first}" != "{second}"'
            return False
        left = [second for second in other_urls if second not in some_urls]
        for first in (first for first in some_urls if first not in other_urls):
            match = next((second for second in left if self._is_same(first, second)), None)
            if match is None:
                return False
            left.remove(match)
        return True

    def _is_same(self, first: Url, second: Url) -> bool:
        if _port(first) != _port(second):
            return False
        if first.scheme.startswith("unix"):
            hosts, others = frozenset[object]({first.host}), frozenset[object]({second.host})
        else:
            try:
                hosts, others = self._addresses(first.host), self._addresses(second.host)
            except OSError as problem:
                self.difference = str(problem)
                return False
        if hosts & others:
            return True
        self.difference = f"resolved urls: {_shown(first, hosts)} != {_shown(second, others)}"
        return False

    def _addresses(self, host: str) -> frozenset[object]:
        is_logged = False
        while host not in self._known:
            try:
                self._known[host] = self._look_up(host)
            except OSError as problem:
                if not is_logged:
                    is_logged = True
                    logger.warning(
                        "cannot resolve a host yet", extra={"host": host, "error": str(problem)}
                    )
                if self._clock.monotonic() + _RETRY_S > self._deadline:
                    raise OSError(f"failed to resolve {host!r}: {problem}") from problem
                self._pause(_RETRY_S)
        return self._known[host]


def _port(address: Url) -> tuple[str, int]:
    return address.scheme, address.port


def _listed(addresses: Sequence[Url]) -> str:
    return "[" + " ".join(f'"{address}"' for address in addresses) + "]"


def _shown(address: Url, hosts: frozenset[object]) -> str:
    return " or ".join(f'"{address._replace(host=text)}"' for text in sorted(map(str, hosts)))
