"""Looks up host names with the system's resolver.

The resolver may take half a minute, and cannot be interrupted. So code on the loop asks it by
`answer_of`, in a thread of its own. The number of these threads is bounded, and the end of the
process does not wait for them.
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

_Answer = TypeVar("_Answer")

_QUESTIONS_MAX = 64
_places = threading.BoundedSemaphore(_QUESTIONS_MAX)
_PATIENCE_S = 30.0
_RETRY_S = 1.0
"""etcd's: for a name that is not known yet, as that of a container that has just begun."""
_pause = threading.Event().wait
"""Waits for as long as it is told: nobody sets the event."""
_LOCALHOST = frozenset(map(ip_address, ("127.0.0.1", "::1")))


async def answer_of(question: Callable[[], _Answer]) -> _Answer:
    """Call `question` in a thread; return its result, or raise its error.

    Raises:
        OSError: too many questions are open.
    """
    loop = asyncio.get_running_loop()
    answered: asyncio.Future[_Answer] = loop.create_future()

    def tell(answer: _Answer | None, problem: Exception | None) -> None:
        if answered.done():
            return  # nobody waits any more
        if problem is not None:
            answered.set_exception(problem)
        else:
            answered.set_result(answer)  # type: ignore[arg-type]  # one of the two is given

    def ask() -> None:
        answer: _Answer | None = None
        problem: Exception | None = None
        try:
            answer = question()
        except Exception as found:  # it is the caller's
            problem = found
        finally:
            _places.release()
        with contextlib.suppress(RuntimeError):  # the loop has ended
            loop.call_soon_threadsafe(tell, answer, problem)

    if not _places.acquire(blocking=False):
        raise OSError("too many names are being looked up")
    threading.Thread(target=ask, name="names", daemon=True).start()
    return await answered


def addresses_of(host: str) -> frozenset[object]:
    """Return the IP addresses of a name, or of an address in any spelling.

    Raises:
        OSError: the resolver does not know it.
    """
    if host == "localhost":
        return _LOCALHOST
    with contextlib.suppress(ValueError):
        return frozenset({ip_address(host)})
    found = socket.getaddrinfo(host, None, type=socket.SOCK_STREAM)
    return frozenset(ip_address(str(entry[4][0])) for entry in found)


def names_in_hosts(address: str) -> frozenset[str]:
    """Return the names of an address by the system's own rules: `/etc/hosts`, then mostly DNS."""
    try:
        name, aliases, _ = socket.gethostbyaddr(address)
    except OSError:
        return frozenset()
    return frozenset((name, *aliases))


def names_in_dns(address: str) -> frozenset[str]:
    """Return all names that DNS has for an address; the system's resolver may tell one only.

    Empty without dnspython, or if there are none.
    """
    try:
        import dns.exception  # noqa: PLC0415 - few members need it, and not all have it
        import dns.resolver  # noqa: PLC0415
    except ImportError:
        return frozenset()
    try:
        found = dns.resolver.resolve_address(address)
    except dns.exception.DNSException:
        return frozenset()
    return frozenset(item.target.to_text(omit_final_dot=True) for item in found)


class Places:
    """Compares URLs by where they lead, as etcd does.

    It waits for names that are not known yet, for half a minute in all: not for the loop.
    """

    def __init__(
        self,
        *,
        patience_s: float = _PATIENCE_S,
        clock: Clock | None = None,
        look_up: Callable[[str], frozenset[object]] = addresses_of,
        pause: Callable[[float], object] = _pause,
    ) -> None:
        self._clock = clock or SystemClock()
        self._deadline = self._clock.monotonic() + patience_s
        self._look_up = look_up
        self._pause = pause
        self._known: dict[str, frozenset[object]] = {}
        self.difference = ""
        """Why the last comparison found a difference, in etcd's words."""

    def are_same(self, some: Sequence[str], others: Sequence[str]) -> bool:
        """Whether each URL leads where one of the others does; looks up only names that it must."""
        ones, twos = sorted(map(url, some), key=str), sorted(map(url, others), key=str)
        if len(ones) != len(twos):
            self.difference = f"len({_listed(ones)}) != len({_listed(twos)})"
            return False
        if sorted(map(_port, ones)) != sorted(map(_port, twos)):
            one, two = next((one, two) for one, two in zip(ones, twos, strict=True) if one != two)
            self.difference = f'resolved urls: "{one}" != "{two}"'
            return False
        left = [two for two in twos if two not in ones]
        for one in (one for one in ones if one not in twos):
            match = next((two for two in left if self._is_same(one, two)), None)
            if match is None:
                return False
            left.remove(match)
        return True

    def _is_same(self, one: Url, two: Url) -> bool:
        if _port(one) != _port(two):
            return False
        if one.scheme.startswith("unix"):
            found, others = frozenset[object]({one.host}), frozenset[object]({two.host})
        else:
            try:
                found, others = self._addresses(one.host), self._addresses(two.host)
            except OSError as problem:
                self.difference = str(problem)
                return False
        if found & others:
            return True
        self.difference = f"resolved urls: {_shown(one, found)} != {_shown(two, others)}"
        return False

    def _addresses(self, host: str) -> frozenset[object]:
        told = False
        while host not in self._known:
            try:
                self._known[host] = self._look_up(host)
            except OSError as problem:
                if not told:
                    told = True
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


def _shown(address: Url, found: frozenset[object]) -> str:
    return " or ".join(f'"{address._replace(host=text)}"' for text in sorted(map(str, found)))
