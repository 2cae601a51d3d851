"""What operators are told about a member."""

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
def test_the_free_pages_that_writes_go_to_are_in_use(
    size_bytes: int, live_bytes: int, in_use_bytes: int
) -> None:
    assert size_in_use(size_bytes, live_bytes) == in_use_bytes


@pytest.mark.parametrize("target", ["", "3", "3.x", "3.6.0.1", "-3.6", f"{1 << 64}.0", "9" * 5000])
def test_a_target_that_is_no_version_is_refused_as_such(target: str) -> None:
    with pytest.raises(WrongDowngradeFormat):
        _check_downgrade(target)
