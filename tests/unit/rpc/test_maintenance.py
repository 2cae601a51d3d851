"""The Maintenance service's size reporting and downgrade validation."""

import pytest

from kvstore.base.errors import WrongDowngradeFormat
from kvstore.base.limits import KIB, MIB
from kvstore.rpc.services.maintenance import _check_downgrade, size_in_use


@pytest.mark.parametrize(
    ("size_bytes", "live_bytes", "in_use_bytes"),
    [
        (340 * KIB, 28 * KIB, 340 * KIB),
        (500 * MIB, 40 * MIB, 41 * MIB),
        (500 * MIB, 500 * MIB, 500 * MIB),
    ],
)
def test_headroom_for_writes_counts_as_in_use(
    size_bytes: int, live_bytes: int, in_use_bytes: int
) -> None:
    assert size_in_use(size_bytes, live_bytes) == in_use_bytes


@pytest.mark.parametrize("target", ["", "3", "3.x", "3.6.0.1", "-3.6", f"{1 << 64}.0", "9" * 5000])
def test_a_malformed_downgrade_target_is_rejected(target: str) -> None:
    with pytest.raises(WrongDowngradeFormat):
        _check_downgrade(target)
