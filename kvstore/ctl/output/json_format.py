"""`-w json`: reproduces the output of Go's encoding/json for etcd's client structs."""

import base64
import json
from typing import TypeAlias

from google.protobuf.message import Message

from kvstore.wire.pb import rpc_pb2
from kvstore.wire.pb.pool import is_repeated

Json: TypeAlias = "dict[str, Json] | list[Json] | str | int | float | bool | None"


def json_text(message: Message, *, is_hex: bool) -> str:
    """Return a response as JSON. `is_hex` affects only the IDs in a member list."""
    if is_hex and isinstance(message, rpc_pb2.MemberListResponse):
        return dumped(_members_in_hex(message))
    return dumped(shaped(message))


def dumped(value: Json) -> str:
    """Return compact JSON with Go's HTML-safe escaping."""
    text = json.dumps(value, separators=(",", ":"), ensure_ascii=False)
    for character in "<>&\u2028\u2029":
        text = text.replace(character, f"\\u{ord(character):04x}")
    return text


def shaped(message: Message) -> Json:
    """Convert `message` to the shape of the Go client's struct for it."""
    match message:
        case rpc_pb2.LeaseGrantResponse():
            return {
                **_header(message.header),
                "ID": message.ID,
                "TTL": message.TTL,
                "Error": message.error,
            }
        case rpc_pb2.LeaseKeepAliveResponse():
            return {**_header(message.header), "ID": message.ID, "TTL": message.TTL}
        case rpc_pb2.LeaseTimeToLiveResponse():
            return {
                **_header(message.header),
                "id": message.ID,
                "ttl": message.TTL,
                "granted-ttl": message.grantedTTL,
                "keys": [_base64(key) for key in message.keys] or None,
            }
        case rpc_pb2.LeaseLeasesResponse():
            return {
                **_header(message.header),
                "leases": [{"id": lease.ID} for lease in message.leases],
            }
        case rpc_pb2.WatchResponse():
            events: list[Json] = [as_struct(event) for event in message.events]
            return {
                "Header": as_struct(message.header),
                "Events": None if message.canceled else events,
                "CompactRevision": message.compact_revision,
                "Canceled": message.canceled,
                "Created": message.created,
                "CancelReason": message.cancel_reason,
            }
        case _:
            return as_struct(message)


def as_struct(message: Message) -> "dict[str, Json]":
    """Convert a message to the shape of its generated Go struct, omitting zero values."""
    result: dict[str, Json] = {}
    for field, value in message.ListFields():
        if is_repeated(field):
            shown: Json = [_single(item) for item in value]
        else:
            shown = _single(value)
        if field.containing_oneof is not None:
            # Go marshals a oneof as an untagged interface field, under its capitalized name.
            shown = {field.name: shown}
            result[field.containing_oneof.name.capitalize()] = shown
        else:
            result[field.name] = shown
    return result


def _members_in_hex(message: rpc_pb2.MemberListResponse) -> "dict[str, Json]":
    header = message.header
    shown: dict[str, Json] = {
        "header": {
            "cluster_id": f"{header.cluster_id:x}",
            "member_id": f"{header.member_id:x}",
            "raft_term": header.raft_term,
        }
    }
    if message.members:
        shown["members"] = [
            {
                "ID": f"{member.ID:x}",
                "name": member.name,
                "peerURLs": list(member.peerURLs) or None,
                "clientURLs": list(member.clientURLs) or None,
            }
            for member in message.members
        ]
    return shown


def _single(value: "Message | bytes | str | int | bool") -> Json:
    if isinstance(value, Message):
        return as_struct(value)
    if isinstance(value, bytes):
        return _base64(value)
    return value


def _header(header: rpc_pb2.ResponseHeader) -> "dict[str, Json]":
    return as_struct(header)


def _base64(text: bytes) -> str:
    return base64.b64encode(text).decode()
