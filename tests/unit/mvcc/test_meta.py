"""The format of a keyspace."""

import pytest

from kvstore.backend.memory_backend import MemoryBackend
from kvstore.backend.schema import Tree
from kvstore.base.errors import WrongDataDirectory
from kvstore.mvcc import meta


@pytest.mark.parametrize("version", [0, 99])
def test_a_keyspace_of_an_unknown_format_is_refused(version):
    txn = MemoryBackend().begin_write()
    txn.put(Tree.META, meta.FORMAT, meta.encode_format(version))
    with pytest.raises(WrongDataDirectory, match=f"format {version}, this version reads formats"):
        meta.format_version(txn)
