"""Intended differences from etcd's responses; each is listed in docs/reference/differences.md."""

from collections.abc import Iterator
from typing import Final

from google.protobuf import json_format
from google.protobuf.descriptor import FieldDescriptor
from google.protobuf.message import Message
from google.protobuf.message_factory import GetMessageClass

from kvstore.base.errors import Compacted, InvalidMessage, InvalidRequest, PermissionDenied
from kvstore.base.key_range import KeyRange
from tests.conformance.any_request.generator import Request
from tests.support.clients.any_rpc import METHODS

Decision = tuple[str, str]

_MALFORMED: Final = (InvalidRequest.message, InvalidMessage.message, "malformed")
_MAY_NOT: Final = (
    "etcdserver: user name is empty",
    "etcdserver: permission denied",
    "etcdserver: invalid auth token",
)


def explained(request: Request, theirs: Decision, ours: Decision) -> str:
    """Return the reason for an intended difference, or an empty string for any other."""
    name = request.method.rpartition("/")[2]
    if name == "HashKV" and ours[1] == Compacted.message:
        return "etcd caches the hashes from before its last compactions"
    if theirs[1] in _MALFORMED and ours[1] in _MAY_NOT:
        return "authorization is checked before the request is parsed"
    if name == "Alarm" and ours[1] == InvalidRequest.message:
        return "an unknown alarm type is rejected"
    if PermissionDenied.message in theirs[1] + ours[1] and _has_range_without_keys(request):
        return "an inverted range is authorized by both ends, or by its start"
    return ""


def _has_range_without_keys(request: Request) -> bool:
    message = GetMessageClass(METHODS[request.method].input_type)()
    if request.is_json:
        json_format.Parse(request.body, message, ignore_unknown_fields=True)
    else:
        message.ParseFromString(request.body)
    return any(KeyRange.of(key, end).is_empty for key, end in _ranges(message))


def _ranges(message: Message) -> Iterator[tuple[bytes, bytes]]:
    """Yield every key range in a message, at any depth."""
    names = message.DESCRIPTOR.fields_by_name
    if "range_end" in names:
        yield getattr(message, "key"), getattr(message, "range_end")  # noqa: B009  # works for any message type
    for field, value in message.ListFields():
        if field.type == FieldDescriptor.TYPE_MESSAGE:
            for part in value if field.is_repeated else (value,):
                yield from _ranges(part)
