"""Python for Windows, under Wine, against a Linux member. `scripts/windows.sh` prepares it."""

import os
from pathlib import Path

import pytest

from tests.support.clusters.process import MemberProcess
from tests.support.machines.windows_uses import CONTROL, Windows, WindowsUses
from tests.support.readme import ROOT, blocks

PYTHON = os.environ.get("KVSTORE_WINDOWS_PYTHON", "")
pytestmark = pytest.mark.skipif(not PYTHON, reason="run by tests/interop/scripts/windows.sh")

THREADS = """
import asyncio, socket, time
from kvstore.client import Client
from kvstore.simulation import Fault, World, simulated

def work(endpoints):
    time.sleep(60)
    asyncio.run(asyncio.sleep(60))
    near, far = socket.socketpair()
    near.sendall(b"value")
    with Client(endpoints) as client:
        client.put("key", far.recv(5))

@simulated(faults=Fault(0))
async def test_threads(world: World):
    await world.run(asyncio.to_thread(work, world.endpoints))
    assert world.contents()[b"key"] == b"value"
"""


class TestUnderWine(WindowsUses):
    @pytest.fixture
    def windows(self, tmp_path: Path) -> Windows:
        kept = {name: value for name, value in os.environ.items() if not name.startswith("PYTHON")}
        libraries = {"WINEPATH": f"Z:{Path(PYTHON).parent}/Library/bin"}
        return Windows(["wine", PYTHON], kept | libraries, tmp_path)

    def test_the_clients_of_the_manual_run(self, windows: Windows, member: MemberProcess) -> None:
        printed = windows.run(f"Z:{ROOT}/examples/grpc_client.py", member.endpoint)
        assert printed == "read: python\nwatched: python\n"
        (example,) = (
            block.text
            for block in blocks(ROOT / "docs/concepts.md")
            if "with Client(" in block.text
        )
        usual = "127.0.0.1:2379,127.0.0.1:2389,127.0.0.1:2399"
        assert usual in example
        assert "jobs/1 is taken" in windows.run("-c", example.replace(usual, member.endpoint))

    def test_kvstorectl_uses_files_and_processes(
        self, windows: Windows, member: MemberProcess
    ) -> None:
        control = (*CONTROL, f"--endpoints={member.endpoint}", "--dial-timeout=60s")
        (windows.directory / "keys.json").write_text('{"a": "Zürich"}')
        windows.run(*control, "import", "keys.json")
        assert "Zürich" in windows.run(*control, "export", "")
        assert "Zürich" in windows.run(*control, "history", "a")
        assert "held" in windows.run(*control, "lock", "name", "cmd", "/c", "echo held")
        for words in ("endpoint status -w table", "du", "defrag", "context list"):
            windows.run(*control, *words.split())
        unix = (*CONTROL, "--endpoints=unix://socket", "get", "a")
        assert "no Unix sockets" in windows.run(*unix, code=1)

    def test_the_checker_finds_a_violation(self, windows: Windows) -> None:
        first, second, *_ = (block.text for block in blocks(ROOT / "docs/guides/checking.md"))
        saving = "with open('h.jsonl', 'w') as f: f.writelines(write_history(recorder.history()))"
        windows.run("-c", first + second + saving)
        assert "door" in windows.run("-m", "kvstore.cli.umbrella", "check", "h.jsonl", code=1)

    def test_the_simulation_runs_threads_and_all_faults(self, windows: Windows) -> None:
        fixed = (ROOT / "examples/test_counter_fixed.py").read_text()
        (windows.directory / "test_fixed.py").write_text(fixed)
        (windows.directory / "test_threads.py").write_text(THREADS)
        windows.environment = {**windows.environment, "KVSTORE_SEEDS": "5"}
        assert "2 passed" in windows.run("-m", "pytest", "-q", "--tb=short")
