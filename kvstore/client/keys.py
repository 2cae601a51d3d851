"""Key and key range arguments."""

from typing import Any

from kvstore.base.key_range import ALL_KEYS_FROM, KeyRange, prefix_end

Text = str | bytes
"""A key or value argument. A `str` is sent as UTF-8; results are always `bytes`."""

Keys = str | bytes | KeyRange
"""One key, or a range: `prefix(...)`, `between(...)`, `from_key(...)` or `EVERYTHING`."""

EVERYTHING = KeyRange(b"", None)


def encoded(text: Text) -> bytes:
    """Encode a key or value as bytes.

    Raises:
        TypeError: `text` is neither a string nor bytes-like.
    """
    if isinstance(text, str):
        return text.encode()
    if hasattr(text, "__bytes__") or _is_buffer(text):
        return bytes(text)
    # bytes() would treat an int as a length, and a list or dict as a sequence of byte values.
    raise TypeError(
        f"keys and values are str or bytes, not {type(text).__name__}: "
        "convert it first, for example with str() or json.dumps()"
    )


def _is_buffer(value: Any) -> bool:
    try:
        with memoryview(value) as view:
            return view.ndim > 0  # NumPy scalars are zero-dimensional buffers
    except TypeError:
        return False


def prefix(text: Text) -> KeyRange:
    """Return the range of all keys that start with `text`."""
    start = encoded(text)
    end = prefix_end(start)
    return KeyRange(start, None if end == ALL_KEYS_FROM else end)


def from_key(text: Text) -> KeyRange:
    """Return the range of all keys at or after `text`, in byte order."""
    return KeyRange(encoded(text), None)


def between(start: Text, end: Text) -> KeyRange:
    """Return the half-open key range [start, end)."""
    return KeyRange(encoded(start), encoded(end))


def on_the_wire(keys: Keys) -> tuple[bytes, bytes]:
    """Return a request's `key` and `range_end` fields (see RangeRequest in rpc.proto).

    Servers reject the empty key, so a range that starts with it is sent as starting at the smallest
    valid key.
    """
    if not isinstance(keys, KeyRange):
        return encoded(keys), b""
    if keys.is_single:
        return keys.start, b""
    return keys.start or b"\x00", ALL_KEYS_FROM if keys.end is None else keys.end
