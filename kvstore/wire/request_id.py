"""The request ID of a write, as it is sent and logged; see docs/internals/request_ids.md.

    request := FA 7F 24  ticket  slot (12)  sequence (u64)  message
    ticket  := position (u64)  scope (8)

Integers are big endian. To protobuf, the ID is the unknown field 2047 of the message, so code that
has no use for it decodes the request as usual. In metadata, it would give each call its own header
block, and keep calls from being handled in batches.
"""

from typing import Final

TAG: Final = b"\xfa\x7f\x24"
TICKET_BYTES: Final = 16
POSITION_AT: Final = 3
SCOPE_AT: Final = 11
SLOT_AT: Final = 19
SEQUENCE_AT: Final = 31
ID_BYTES: Final = 39

TICKET_METHOD: Final = "/kvstorepb.RequestIds/Ticket"
ALIASES: Final = {
    f"/etcdserverpb.{service}/{method}": f"/kvstorepb.RequestIds/{method}"
    for service, methods in (("KV", "Put DeleteRange Txn"), ("Lease", "LeaseGrant LeaseRevoke"))
    for method in methods.split()
}
"""The path for a copy of a write, which a server or proxy that would ignore the ID rejects."""
ALIASED: Final = {alias: path for path, alias in ALIASES.items()}


def id_of(request: bytes) -> bytes:
    """Return the ID that precedes a request, or empty bytes."""
    return request[:ID_BYTES] if request[:POSITION_AT] == TAG and len(request) >= ID_BYTES else b""


def without_ids(requests: list[bytes]) -> list[bytes]:
    """Return the requests without their IDs: the same list, if none has any."""
    for request in requests:
        if request[:POSITION_AT] == TAG:
            return [raw[len(id_of(raw)) :] for raw in requests]
    return requests
