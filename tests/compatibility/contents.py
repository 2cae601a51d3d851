"""Dumps the contents of a store through its API, as JSON-serializable values."""

import contextlib
import hashlib
from collections.abc import Iterator, Sequence
from typing import Any

import grpc

from kvstore.wire.pb import kv_pb2, rpc_pb2, rpc_pb2_grpc

Contents = dict[str, Any]
Metadata = tuple[tuple[str, str], ...]

_EVERYTHING = {"key": b"\0", "range_end": b"\0"}


@contextlib.contextmanager
def opened(endpoint: str) -> Iterator[grpc.Channel]:
    """Open a channel without a limit on the response size."""
    options = [("grpc.max_receive_message_length", -1)]
    with grpc.insecure_channel(endpoint, options=options) as channel:
        yield channel


def login(channel: grpc.Channel, name: str, password: str) -> Metadata:
    """Authenticate, and return the metadata for that user's calls."""
    request = rpc_pb2.AuthenticateRequest(name=name, password=password)
    return (("token", rpc_pb2_grpc.AuthStub(channel).Authenticate(request).token),)


def contents(channel: grpc.Channel, *, past: int, metadata: Metadata = ()) -> Contents:
    """Return the member's contents, both now and at the revision `past`."""
    kv, auth = rpc_pb2_grpc.KVStub(channel), rpc_pb2_grpc.AuthStub(channel)
    leases, maintenance = rpc_pb2_grpc.LeaseStub(channel), rpc_pb2_grpc.MaintenanceStub(channel)
    now = kv.Range(rpc_pb2.RangeRequest(**_EVERYTHING), metadata=metadata)
    then = kv.Range(rpc_pb2.RangeRequest(**_EVERYTHING, revision=past), metadata=metadata)
    hashed = maintenance.HashKV(
        rpc_pb2.HashKVRequest(revision=now.header.revision), metadata=metadata
    )
    held = leases.LeaseLeases(rpc_pb2.LeaseLeasesRequest(), metadata=metadata).leases
    users = auth.UserList(rpc_pb2.AuthUserListRequest(), metadata=metadata).users
    roles = auth.RoleList(rpc_pb2.AuthRoleListRequest(), metadata=metadata).roles
    alarms = maintenance.Alarm(rpc_pb2.AlarmRequest(), metadata=metadata).alarms
    return {
        "revision": now.header.revision,
        "compact_revision": hashed.compact_revision,
        "hash": hashed.hash,
        "keys": _lines(now.kvs),
        "keys then": [past, *_lines(then.kvs)],
        "leases": {
            str(lease.ID): _lease(leases, lease.ID, metadata)
            for lease in sorted(held, key=lambda lease: lease.ID)
        },
        "users": {name: _user(auth, name, metadata) for name in sorted(users)},
        "roles": {name: _role(auth, name, metadata) for name in sorted(roles)},
        "alarms": sorted(rpc_pb2.AlarmType.Name(alarm.alarm) for alarm in alarms),
    }


def _lines(kvs: Sequence[kv_pb2.KeyValue]) -> list[str]:
    """Format each key as a line: key, create and mod revision, version, lease, value."""
    return [
        f"{kv.key.hex()} {kv.create_revision} {kv.mod_revision} {kv.version} {kv.lease} "
        f"{len(kv.value)} {hashlib.sha256(kv.value).hexdigest()[:16]}"
        for kv in kvs
    ]


def _lease(stub: rpc_pb2_grpc.LeaseStub, lease: int, metadata: Metadata) -> dict[str, Any]:
    request = rpc_pb2.LeaseTimeToLiveRequest(ID=lease, keys=True)
    found = stub.LeaseTimeToLive(request, metadata=metadata)
    return {"granted": found.grantedTTL, "keys": sorted(key.hex() for key in found.keys)}


def _user(stub: rpc_pb2_grpc.AuthStub, name: str, metadata: Metadata) -> list[str]:
    return sorted(stub.UserGet(rpc_pb2.AuthUserGetRequest(name=name), metadata=metadata).roles)


def _role(stub: rpc_pb2_grpc.AuthStub, name: str, metadata: Metadata) -> list[str]:
    found = stub.RoleGet(rpc_pb2.AuthRoleGetRequest(role=name), metadata=metadata)
    return [f"{each.permType} {each.key.hex()} {each.range_end.hex()}" for each in found.perm]
