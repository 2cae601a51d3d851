"""gRPC server reflection, so that clients such as grpcurl need no .proto files.

It needs no user and no leader, and learners serve it too: it reveals only the API, which is the
same for every cluster, and a client needs it to call Authenticate.
"""

from collections.abc import Iterable
from functools import cached_property
from typing import TYPE_CHECKING, Final

from kvstore.base.errors import Code, RequestRefused
from kvstore.base.limits import MIB
from kvstore.rpc.call import IgnoredStream, StreamCall, StreamHandler
from kvstore.rpc.streams import RegisterStream, StreamLifecycle

if TYPE_CHECKING:
    from kvstore.rpc.services.descriptors import Descriptors

UNSENT_BYTES_MAX: Final = 16 * MIB
"""A stream fails above this many unsent bytes.

Pausing it would not bound memory: a response can be a thousand times the size of its request, and
a whole flow-control window of requests still arrives.
"""


class ResponsesUnread(RequestRefused):
    """The client sends requests much faster than it reads the responses."""

    code = Code.RESOURCE_EXHAUSTED
    message = "too many unread reflection responses; read them before sending more requests"


class ReflectionService:
    """Describes the services that `paths` belong to."""

    def __init__(self, paths: Iterable[str], register: RegisterStream) -> None:
        self._paths = tuple(paths)
        self._register = register

    @cached_property
    def _descriptors(self) -> "Descriptors":
        # Most members get no such request, so they do not pay for this at startup.
        from kvstore.rpc.services.descriptors import Descriptors  # noqa: PLC0415

        return Descriptors({path.split("/")[1] for path in self._paths})

    def open_server_reflection_info(self, call: StreamCall) -> StreamHandler:
        return _ReflectionHandler(call, self._descriptors, self._register)


class _ReflectionHandler(IgnoredStream):
    """One reflection stream."""

    def __init__(
        self, call: StreamCall, descriptors: "Descriptors", register: RegisterStream
    ) -> None:
        self._call = call
        self._descriptors = descriptors
        self._sent_files: set[str] = set()
        self._lifecycle = StreamLifecycle(call, register, self._sent_files.clear)

    def message_received(self, message: bytes) -> None:
        if not self._lifecycle.is_open:
            return
        if self._call.unsent_bytes > UNSENT_BYTES_MAX:
            raise ResponsesUnread
        self._call.send(self._descriptors.respond(message, self._sent_files))

    def half_closed(self) -> None:
        self._lifecycle.finish()

    def closed(self) -> None:
        self._lifecycle.close()
