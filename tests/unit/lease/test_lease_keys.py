"""Malformed records of leases are reported as damage."""

import pytest

from kvstore.backend.memory_backend import MemoryBackend
from kvstore.backend.schema import Tree
from kvstore.base.errors import CorruptKeyspace
from kvstore.lease import lease_keys

LEASE = lease_keys.encode_id(7)


@pytest.mark.parametrize(("address", "ttl"), [(LEASE, b"short"), (LEASE + b"x", bytes(8))])
def test_a_malformed_lease_is_not_loaded(address, ttl):
    txn = MemoryBackend().begin_write()
    txn.put(Tree.LEASES, address, ttl)
    with pytest.raises(CorruptKeyspace, match=address.hex()):
        list(lease_keys.stored_leases(txn))


@pytest.mark.parametrize("address", [LEASE, LEASE + b"\1" + bytes(32)], ids=["empty", "hash"])
def test_a_malformed_key_of_a_lease_is_not_returned(address):
    txn = MemoryBackend().begin_write()
    txn.put(Tree.LEASE_KEYS, address, b"another key")
    with pytest.raises(CorruptKeyspace, match="key of a lease"):
        list(lease_keys.held_keys(txn, 7))
