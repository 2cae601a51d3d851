"""Encodes objects for storage, and turns stored bytes into response bytes, mostly without parsing.

A stored object is JSON without a resourceVersion. It begins with `apiVersion`, `kind` and
`metadata`; kube-apiserver writes the first two in the opposite order. To serve the object, the
resourceVersion is spliced in at the first `"metadata":{`. That sequence cannot occur earlier,
because only two strings precede it and quotes in strings are escaped.
"""

import msgspec

from kvstore_kube.kube_api import protobuf
from kvstore_kube.kube_api.decoding import decoded
from kvstore_kube.kube_api.errors import ApiError
from kvstore_kube.kube_api.objects import JsonObject
from kvstore_kube.kube_api.resource import Kind
from kvstore_kube.kube_api.schema import schema_of

_METADATA = b'"metadata":{'
_HEAD_BYTES_MAX = 512
_ESCAPED_BY_GO = tuple(
    (character.encode(), b"\\u%04x" % ord(character)) for character in "<>&\u2028\u2029"
)
"""Escaped as in Go, because clients compare DaemonSet and revision templates byte by byte."""
_SAME_IN_V1 = frozenset({"IPAddress", "ServiceCIDR", "VolumeAttributesClass"})
"""Kinds that kube-apiserver may store as v1beta1, which has the fields of v1."""
_decode = msgspec.json.Decoder().decode


class Unreadable(Exception):
    """A stored value cannot be turned into an object; the message names its key."""

    def __init__(self, key: str, reason: str, advice: str) -> None:
        super().__init__(f"{key} is {reason}; {advice}")
        self.reason = reason


def as_json(key: str, value: bytes) -> bytes:
    """Return a decrypted value as JSON. By default, kube-apiserver stores protobuf.

    Raises:
        Unreadable: the protobuf is damaged, or of an unknown kind.
    """
    if not value.startswith(protobuf.MAGIC):
        return value
    try:
        return stored_bytes(_from_protobuf(protobuf.opened(value)))
    except (protobuf.ProtobufError, ApiError) as error:
        raise Unreadable(
            key,
            f"stored as protobuf that cannot be decoded ({error})",
            "rewrite it through a kube-apiserver with --storage-media-type=application/json",
        ) from None


def _from_protobuf(envelope: protobuf.Envelope) -> JsonObject:
    head = {"apiVersion": envelope.api_version, "kind": envelope.kind, "metadata": {}}
    if envelope.kind == "RangeAllocation":
        return head | protobuf.decode_range_allocation(envelope.raw)
    group, _, version = envelope.api_version.rpartition("/")
    kind = Kind(group, "v1" if envelope.kind in _SAME_IN_V1 else version, envelope.kind)
    schema = schema_of(kind)
    if schema is None:
        raise protobuf.ProtobufError(f"unknown kind {kind.kind} in {kind.api_version}")
    return head | decoded(protobuf.decode(envelope.raw, schema), schema, kind)[0]


def encode(value: object) -> bytes:
    """Return compact JSON, as Go writes it."""
    text = msgspec.json.encode(value)
    for character, escaped in _ESCAPED_BY_GO:
        if character in text:
            text = text.replace(character, escaped)
    return text


def decode(data: bytes) -> JsonObject:
    """Decode a stored object into a new dict, without resourceVersion."""
    found = _decode(data)
    assert isinstance(found, dict)
    return found


def stored_bytes(obj: JsonObject) -> bytes:
    """Return `obj` as it is stored: the type first, then metadata, without resourceVersion."""
    metadata = {k: v for k, v in obj["metadata"].items() if k not in _NEVER_STORED}
    head = {"apiVersion": obj["apiVersion"], "kind": obj["kind"], "metadata": metadata}
    return encode(head | {k: v for k, v in obj.items() if k not in head})


_NEVER_STORED = frozenset({"resourceVersion", "selfLink"})


def object_bytes(stored: bytes, revision: int) -> bytes:
    """Return a whole object with its resourceVersion."""
    at = stored.find(_METADATA, 0, _HEAD_BYTES_MAX)
    if at < 0 or not stored.startswith((b'{"apiVersion":', b'{"kind":')):
        return encode(object_of(stored, revision))
    return b"%b%b%b" % (
        stored[: at + len(_METADATA)],
        _version(stored, at, revision),
        stored[at + len(_METADATA) :],
    )


def item_bytes(stored: bytes, revision: int) -> bytes:
    """Return an object as an item of a list of a built-in kind: without apiVersion and kind."""
    at = stored.find(_METADATA, 0, _HEAD_BYTES_MAX)
    if at < 0 or not stored.startswith((b'{"apiVersion":', b'{"kind":')):
        obj = object_of(stored, revision)
        return encode({k: v for k, v in obj.items() if k not in {"apiVersion", "kind"}})
    return b'{"metadata":{%b%b' % (_version(stored, at, revision), stored[at + len(_METADATA) :])


def object_of(stored: bytes, revision: int) -> JsonObject:
    """Decode a stored object into a new dict, with its resourceVersion."""
    obj = decode(stored)
    return with_revision(obj, revision)


def with_revision(obj: JsonObject, revision: int) -> JsonObject:
    """Set the resourceVersion of an object in place; return it."""
    obj.setdefault("metadata", {})["resourceVersion"] = str(revision)
    return obj


def _version(stored: bytes, at: int, revision: int) -> bytes:
    end = at + len(_METADATA)
    return b'"resourceVersion":"%d"%b' % (revision, b"" if stored[end : end + 1] == b"}" else b",")


class _WithMetadata(msgspec.Struct):
    metadata: msgspec.Raw


_find_metadata = msgspec.json.Decoder(_WithMetadata).decode


def partial_bytes(whole: bytes, api_version: str) -> bytes:
    """Return the PartialObjectMetadata of an encoded object, whose other parts are only skipped."""
    return b'{"kind":"PartialObjectMetadata","apiVersion":"%b","metadata":%b}' % (
        api_version.encode(),
        bytes(_find_metadata(whole).metadata),
    )
