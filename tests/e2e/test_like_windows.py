"""Clients, tools and the simulation need none of Unix's modules. `make interop` uses Wine."""

import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.machines import like
from tests.support.machines.windows_uses import Windows, WindowsUses


@pytest.mark.slow
class TestWithoutUnixModules(WindowsUses):
    @pytest.fixture
    def windows(self, tmp_path: Path) -> Windows:
        return Windows([sys.executable], like("windows", scratch=tmp_path), tmp_path)


@pytest.mark.slow
def test_the_plugins_import_nothing_but_pytest() -> None:
    plugins = ["kvstore.testing.plugin", "kvstore_kube.testing.plugin"]
    program = f"""if True:
        import sys, pytest
        before = set(sys.modules)
        import {", ".join(plugins)}
        print(*set(sys.modules) - before)
    """
    loaded = subprocess.check_output([sys.executable, "-c", program], text=True).split()
    assert [name for name in loaded if not any(plugin.startswith(name) for plugin in plugins)] == []
