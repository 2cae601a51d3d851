"""Formats a successful response as text, without its server-specific fields."""

import json
import re
from collections.abc import Iterator
from typing import Final

from google.protobuf import json_format
from google.protobuf.message import Message
from google.protobuf.message_factory import GetMessageClass

from kvstore.wire.pb import kv_pb2, rpc_pb2
from tests.conformance.any_request.generator import Request
from tests.conformance.any_request.servers import Result
from tests.support.clients.any_rpc import METHODS

_OF_ONE_SERVER: Final = frozenset(
    (
        *("Status", "Hash", "HashKV", "Authenticate"),
        *("MemberList", "MemberAdd", "MemberRemove", "MemberUpdate"),
        *("LeaseLeases", "Lock", "Campaign"),
    )
)
"""Methods whose responses consist of ids, sizes and tokens."""
_DRAWN_IDS: Final = range(2**40, 2**63 - 1)
"""The range of server-generated ids; ids in requests are smaller, or the maximum value."""
_DRAWN_NAME: Final = re.compile(rb"/[0-9a-f]{11,16}$")
"""The lease id at the end of a lock or election key."""
_LONG_TEXT: Final = re.compile(r'"([^"]{60})[^"]{20,}"')


def contents(request: Request, result: Result) -> str:
    """Return the comparable part of a response; empty for an error or a stream."""
    method = METHODS[request.method]
    if not result.is_granted or method.server_streaming or method.name in _OF_ONE_SERVER:
        return ""
    message = GetMessageClass(method.output_type)()
    if request.is_json:
        json_format.Parse(result.message, message)
    else:
        message.ParseFromString(result.message)
    for part in _parts(message):
        _forget_own(part)
    text = json.dumps(json_format.MessageToDict(message), sort_keys=True)
    return _LONG_TEXT.sub(r'"\1..."', text)


def _parts(message: Message) -> Iterator[Message]:
    """Yield a message and all its nested messages."""
    yield message
    for field, value in message.ListFields():
        if field.message_type is not None:
            for part in value if field.is_repeated else (value,):
                yield from _parts(part)


def _forget_own(message: Message) -> None:
    match message:
        case rpc_pb2.ResponseHeader():
            message.cluster_id = message.member_id = message.raft_term = 0
        case rpc_pb2.LeaseGrantResponse() if message.ID in _DRAWN_IDS:
            message.ID = 0
        case rpc_pb2.LeaseTimeToLiveResponse():
            message.TTL = min(message.TTL, 0)  # the remaining seconds
            message.keys.sort()  # etcd returns them unordered
        case kv_pb2.KeyValue():
            message.key = _DRAWN_NAME.sub(b"/drawn", message.key)
            if message.lease in _DRAWN_IDS or not message.value:
                message.lease = 0  # etcd omits it from keys-only ranges
        case _:
            pass
