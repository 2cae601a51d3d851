"""What must work on Windows. A subclass's fixture `windows` says what stands in for it."""

import shutil
import subprocess
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

import pytest

from tests.support.clusters.process import KVSTORED, ClusterProcess, MemberProcess
from tests.support.readme import ROOT, blocks
from tests.support.tls.files import TlsFiles

CLIENTS = """
import asyncio, sys
from dataclasses import replace
from kvstore.client import AsyncClient, Client, Tls

plain, secured = sys.argv[1], f"https://{sys.argv[2]}"
tls = Tls.from_files(ca="ca.pem", certificate="client.pem", key="client-key.pem")
value = bytes(range(256)) * 4096

async def use(endpoint, **options):
    async with AsyncClient(endpoint, **options) as client, client.lock("lock"):
        assert (await client.get("large")).value == value

unverified = replace(tls, verifies=False)  # which takes the transport without grpcio
for endpoint, options in (plain, {}), (secured, {"tls": tls}), (secured, {"tls": unverified}):
    with Client(endpoint, **options) as client, client.lock("lock"):
        revision = client.put("large", value).header.revision
        with client.watch("large", start_revision=revision) as watch:
            assert next(iter(watch)).kv.value == value
    asyncio.run(use(endpoint, **options))
print("done")
"""
FIXTURES = """
def test_unrelated(): pass
def test_store(cluster): pass
def test_kubernetes(kube_cluster): pass
"""
CONTROL = ("-m", "kvstore.cli.control")


@dataclass
class Windows:
    """Runs Python in `directory`."""

    python: Sequence[str]
    environment: Mapping[str, str]
    directory: Path

    def run(self, *arguments: str, code: int = 0) -> str:
        variables = {k: v for k, v in self.environment.items() if not k.startswith("PYTEST_")}
        done = subprocess.run(
            [*self.python, *arguments],
            cwd=self.directory,
            env=variables | {"PYTHONDONTWRITEBYTECODE": ""},
            input="",
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            errors="replace",
            check=False,
        )
        assert done.returncode == code, done.stdout
        return done.stdout


class WindowsUses:
    @pytest.fixture
    def member(self, tmp_path: Path) -> Iterator[MemberProcess]:
        with ClusterProcess(KVSTORED, tls=TlsFiles(tmp_path)) as cluster:
            yield cluster.members[0]

    def test_both_clients_work_also_with_tls(self, windows: Windows, member: MemberProcess) -> None:
        assert "done" in windows.run("-c", CLIENTS, member.endpoint, member.secured_endpoint)

    def test_kvstorectl_works_with_tls(self, windows: Windows, member: MemberProcess) -> None:
        control = (*CONTROL, f"--endpoints=https://{member.secured_endpoint}", "--cacert=ca.pem")
        control += ("--cert=client.pem", "--key=client-key.pem")
        control += ("--dial-timeout=60s", "--command-timeout=60s")
        assert "snapshot" in windows.run(*CONTROL, "--help")
        assert windows.run(*control, "put", "key", "two\nlines") == "OK\n"
        assert windows.run(*control, "get", "key") == "key\ntwo\nlines\n"
        (windows.directory / "backup").write_text("an earlier one")
        windows.run(*control, "snapshot", "save", "backup")
        assert ", 2, 1, " in windows.run(*CONTROL, "snapshot", "status", "backup")
        (line,) = windows.run(*CONTROL, "snapshot", "restore", "backup", code=1).splitlines()
        assert "WSL 2" in line

    def test_the_simulation_prints_what_the_readme_shows(self, windows: Windows) -> None:
        for name in ("test_counter.py", "pytest.ini"):
            shutil.copy(ROOT / "examples" / name, windows.directory)
        printed = windows.run("-m", "pytest", "--hypothesis-seed=0", "test_counter.py", code=1)
        page = blocks(ROOT / "examples/README.md")
        (shown,) = (block.text for block in page if "It fails with 1 fault" in block.text)
        assert [line for line in shown.splitlines()[1:] if line not in printed] == [], printed

    def test_pytest_runs_and_only_the_clusters_are_refused(self, windows: Windows) -> None:
        (windows.directory / "test_own.py").write_text(FIXTURES)
        printed = windows.run("-m", "pytest", "-qrN", "test_own.py", code=1)
        assert "1 passed, 2 errors" in printed
        assert printed.count("WSL 2") == 2, printed

    @pytest.mark.parametrize("command", ["server", "umbrella local up", "umbrella kube apiserver"])
    def test_a_command_that_starts_a_server_says_one_line(
        self, windows: Windows, command: str
    ) -> None:
        (line,) = windows.run("-m", *f"kvstore.cli.{command}".split(), code=1).splitlines()
        assert "WSL 2" in line

    @pytest.mark.parametrize(
        "use", ["embed import Node; Node('d')", "testing import Cluster; Cluster()"]
    )
    def test_a_class_that_starts_a_member_names_wsl(self, windows: Windows, use: str) -> None:
        assert "WSL 2" in windows.run("-c", f"from kvstore.{use}", code=1).splitlines()[-1]
