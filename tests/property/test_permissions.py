"""Merged intervals, compared with a set of the keys that they cover."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from kvstore.auth.permissions import Access, Intervals, UserPermissions
from kvstore.backend.memory_backend import MemoryBackend
from kvstore.base.ids import LeaseId
from kvstore.base.key_range import KeyRange
from kvstore.lease import lease_keys
from kvstore.wire.pb import auth_pb2

ALPHABET = b"\x00ab\xff"
KEYS = [bytes([x]) for x in ALPHABET] + [bytes([x, y]) for x in ALPHABET for y in ALPHABET]
"""Every key of up to two bytes; any non-empty gap between two bounds contains one of them."""
ends = st.binary(min_size=1, max_size=1).flatmap(lambda _: st.sampled_from(KEYS))
ranges = st.builds(KeyRange, ends, st.one_of(st.none(), ends))
TYPES = (auth_pb2.Permission.READ, auth_pb2.Permission.WRITE, auth_pb2.Permission.READWRITE)


def probes(*of: KeyRange) -> set[bytes]:
    """Return keys at, just above and far above every bound, so that every gap contains one."""
    edges = [edge for keys in of for edge in keys if edge is not None]
    return {probe for edge in edges for probe in (edge, edge + b"\x00", edge + b"\xff\xff\xff")} | {
        b"\xff" * 9
    }


@given(st.lists(ranges, max_size=6), ranges.filter(lambda keys: not keys.is_empty))
def test_a_range_is_covered_exactly_if_every_key_of_it_is(
    granted: list[KeyRange], requested: KeyRange
) -> None:
    wanted = [key for key in probes(requested, *granted) if key in requested]
    covered = all(any(key in keys for keys in granted) for key in wanted)

    assert Intervals(granted).covers(requested) == covered


@given(st.sampled_from(TYPES), st.sampled_from(Access), ends)
def test_a_permission_allows_exactly_the_access_of_its_type(
    kind: int, access: Access, key: bytes
) -> None:
    permissions = UserPermissions([auth_pb2.Permission(permType=kind, key=key)])
    allowed = {
        auth_pb2.Permission.READ: {Access.READ},
        auth_pb2.Permission.WRITE: {Access.WRITE},
        auth_pb2.Permission.READWRITE: {Access.READ, Access.WRITE},
    }

    assert permissions.allow(access, KeyRange.single(key)) == (access in allowed[kind])
    assert not permissions.allow(access, KeyRange(key, None))


@pytest.mark.slow
@given(st.lists(ranges, max_size=6), ends)
def test_a_gap_is_the_first_key_that_no_range_holds(granted: list[KeyRange], start: bytes) -> None:
    later = sorted(key for key in {start, *probes(*granted)} if key >= start)
    outside = [key for key in later if not any(key in keys for keys in granted)]

    assert Intervals(granted).gap_from(start) == (outside[0] if outside else None)
    assert Intervals(granted).holds(start) == (start not in outside)


STEMS = [b"", *(fill * (lease_keys.INLINE_KEY_BYTES_MAX - 1) for fill in (b"a", b"\xff"))]
"""With one or two more bytes, a key is just short enough to be stored inline, or too long."""
long_or_short = st.builds(bytes.__add__, st.sampled_from(STEMS), ends)
LEASES = [LeaseId(number) for number in (-1, 1, 2, 2**63 - 1)]


@pytest.mark.slow
@given(
    st.lists(st.builds(KeyRange, long_or_short, st.none() | long_or_short), max_size=4),
    st.dictionaries(long_or_short, st.sampled_from(LEASES), max_size=12),
)
def test_the_sampled_keys_of_a_lease_are_permitted_exactly_if_all_are(
    granted: list[KeyRange], attached: dict[bytes, LeaseId]
) -> None:
    permitted, txn = Intervals(granted), MemoryBackend().begin_write()
    for key, lease in attached.items():
        lease_keys.attach(txn, lease, key)

    for lease in LEASES:
        held = [key for key in attached if attached[key] == lease]
        sampled = lease_keys.sampled_keys(txn, lease, permitted.gap_from)
        assert all(map(permitted.holds, sampled)) == all(map(permitted.holds, held))


def test_one_key_is_sampled_in_each_range() -> None:
    txn, lease = MemoryBackend().begin_write(), LeaseId(1)
    for key in (b"%c%d" % (prefix, number) for prefix in b"ace" for number in range(1000)):
        lease_keys.attach(txn, lease, key)
    permitted = Intervals([KeyRange(b"a", b"b"), KeyRange(b"c", b"f")])

    assert list(lease_keys.sampled_keys(txn, lease, permitted.gap_from)) == [b"a0", b"c0"]
