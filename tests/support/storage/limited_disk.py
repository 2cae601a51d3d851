"""Simulates a disk of limited size for one LMDB keyspace, without a mount."""

import pytest

from kvstore.backend.disk_space import allocated_bytes


class LimitedDisk:
    """Reports `capacity` minus the data file's size as free space; tests may change `capacity`."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch, capacity: int) -> None:
        self.capacity = capacity
        monkeypatch.setattr("kvstore.backend.file_space.free_bytes", self._free_bytes)

    def _free_bytes(self, descriptor: int) -> int:
        return max(self.capacity - allocated_bytes(descriptor), 0)
