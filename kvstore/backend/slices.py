"""Groups single reads into the slices of `Reader`, for backends that have no cheaper way."""

from collections.abc import Callable, Iterable, Iterator, Sequence

from kvstore.backend.backend import FIRST_SLICE, SLICE, SLICE_BYTES, Records


def record_slices(
    records: Iterable[tuple[bytes, bytes]], value_bytes_max: int
) -> Iterator[Records]:
    """Implement `Reader.scan_slices`, from the records of a scan."""
    keys: list[bytes] = []
    values: list[bytes] = []
    size, found_bytes = FIRST_SLICE, 0
    for key, value in records:
        keys.append(key)
        values.append(value[:value_bytes_max])
        found_bytes += len(value)
        if len(keys) == size or found_bytes >= SLICE_BYTES:
            yield keys, values
            keys, values, size, found_bytes = [], [], min(4 * size, SLICE), 0
    if keys:
        yield keys, values


def lookup_slices(
    get: Callable[[bytes], bytes | None], keys: Sequence[bytes], value_bytes_max: int
) -> Iterator[list[bytes | None]]:
    """Implement `Reader.get_slices`, with one call of `get` for each key."""
    values: list[bytes | None] = []
    found_bytes = 0
    for key in keys:
        value = get(key)
        values.append(None if value is None else value[:value_bytes_max])
        found_bytes += 0 if value is None else len(value)
        if len(values) == SLICE or found_bytes >= SLICE_BYTES:
            yield values
            values, found_bytes = [], 0
    if values:
        yield values
