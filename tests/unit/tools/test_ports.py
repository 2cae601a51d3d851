"""The tests' port allocator: parallel test processes must never share a port."""

import subprocess
import sys

import pytest

from tests.support.ports import free_base_port, free_ports


@pytest.mark.slow
def test_another_process_gets_none_of_our_ports_even_if_nothing_listens_on_them():
    ours = {*free_ports(20), *range(base := free_base_port(3), base + 30)}
    script = "from tests.support.ports import free_ports; print(*free_ports(20_000))"

    printed = subprocess.check_output([sys.executable, "-c", script], text=True)

    assert len(ours) == 50
    assert not ours & set(map(int, printed.split()))
