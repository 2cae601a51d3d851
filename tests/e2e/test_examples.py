"""The programs in examples/ run as their README says, and print what the READMEs show.

Most start processes but are not marked `slow`: they are the project's main uses, so every run of
the tests includes them.
"""

import asyncio
import os
import runpy
import select
import shutil
import signal
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import NamedTuple

import pytest
import yaml

from kvstore_kube.informer import ApiError, SharedInformers, resource
from kvstore_kube.informer.api import PatchKind, Ref
from kvstore_kube.informer.connection import from_kubeconfig
from kvstore_kube.informer.http_api import HttpApi
from kvstore_kube.informer.resources import CONFIG_MAPS
from kvstore_kube.kube_api.resource import Resource
from tests.support.clusters.process import wait_until
from tests.support.ports import free_base_port
from tests.support.readme import ROOT, Block, blocks

EXAMPLES = ROOT / "examples"
GREETINGS = Resource(group="example.com", version="v1", kind="Greeting", plural="greetings")
TIMEOUT_S = 120


class LocalCluster(NamedTuple):
    directory: Path
    """Stands for the clone's root."""
    endpoint: str


@contextmanager
def running(
    *command: Path | str, cwd: Path, stderr: int | None = None
) -> Iterator[subprocess.Popen[bytes]]:
    """Run a program in the background, and check that Ctrl-C ends it without an error."""
    with subprocess.Popen(
        command, cwd=cwd, stdout=subprocess.PIPE, stderr=stderr, bufsize=0
    ) as process:
        try:
            yield process
        finally:
            process.send_signal(signal.SIGINT)
            process.communicate(timeout=TIMEOUT_S)
    assert process.returncode == 0


def next_line(process: subprocess.Popen[bytes]) -> str:
    assert process.stdout is not None
    assert select.select([process.stdout], [], [], TIMEOUT_S)[0], f"{process.args} is silent"
    line = process.stdout.readline().decode()
    assert line, f"{process.args} has exited"
    return line.removesuffix("\n")


@pytest.fixture(scope="module")
def local_cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[LocalCluster]:
    """The three members of `make cluster`, with an API server."""
    directory, port = tmp_path_factory.mktemp("clone"), free_base_port()
    kvstore = Path(sys.executable).with_name("kvstore")
    up = ("local", "up", "-n", "3", "--kube", "--base-port", str(port))
    with running(kvstore, *up, cwd=directory) as launcher:
        while not next_line(launcher).startswith("kubeconfig: "):
            pass
        yield LocalCluster(directory, f"127.0.0.1:{port}")


def shown_output(document: Path, command: str) -> list[str]:
    """Return the lines that a document shows after a command."""
    (text,) = (block.text for block in blocks(document) if f"$ {command}\n" in block.text)
    return text.partition(f"$ {command}\n")[2].splitlines()


def run_pytest(name: str, directory: Path, **variables: str) -> subprocess.CompletedProcess[str]:
    """Run an example with a fixed seed, in a copy, so that it leaves nothing in the checkout."""
    for file in (name, "pytest.ini", "controller.py"):
        shutil.copy(EXAMPLES / file, directory)
    inherited = {
        key: value
        for key, value in os.environ.items()
        if not key.startswith(("PYTEST_", "KVSTORE_REPLAY", "KVSTORE_SEEDS", "PYTHONHASHSEED"))
    }
    return subprocess.run(
        [sys.executable, "-m", "pytest", "--color=no", "--hypothesis-seed=0", name],
        cwd=directory,
        env=inherited | {"TMPDIR": str(directory)} | variables,
        capture_output=True,
        text=True,
        timeout=2 * TIMEOUT_S,
        check=False,
    )


def test_the_readme_shows_the_code_of_the_grpc_client() -> None:
    _docstring, _, code = (EXAMPLES / "grpc_client.py").read_text().partition("\n\n")
    assert Block("python", code) in blocks()


def test_every_example_is_listed_and_tested() -> None:
    for path in EXAMPLES.glob("*.py"):
        assert f"]({path.name})" in (EXAMPLES / "README.md").read_text()
        assert f'"{path.name}"' in Path(__file__).read_text()


def test_the_grpc_client_prints_what_the_readmes_show(local_cluster: LocalCluster) -> None:
    command = [sys.executable, EXAMPLES / "grpc_client.py", local_cluster.endpoint]
    printed = subprocess.check_output(command, text=True, timeout=TIMEOUT_S).splitlines()
    assert printed == ["read: python", "watched: python"]
    for document in (ROOT / "README.md", EXAMPLES / "README.md"):
        assert shown_output(document, ".venv/bin/python examples/grpc_client.py") == printed


async def test_the_controller_keeps_a_config_map_for_a_greeting(
    local_cluster: LocalCluster,
) -> None:
    root = local_cluster.directory
    connection = from_kubeconfig(root / ".kvstore/local/kube/kubeconfig")
    greeting, config_map = (Ref(kind, "default", "hello") for kind in (GREETINGS, CONFIG_MAPS))
    shown = shown_output(EXAMPLES / "README.md", ".venv/bin/python examples/controller.py")
    assert shown_output(ROOT / "README.md", "python examples/controller.py") == shown
    async with HttpApi(connection, field_manager="test") as api:
        with running(sys.executable, EXAMPLES / "controller.py", cwd=root) as controller:
            assert [next_line(controller)] == shown

            await api.patch(greeting, {"spec": {"who": "Ann"}})
            assert next_line(controller) == "updated default/hello: Hello, Ann!"

            await api.delete(config_map)
            assert next_line(controller) == "created default/hello: Hello, Ann!"
            assert (await api.get(config_map))["data"] == {"text": "Hello, Ann!"}

            foreign = {"metadata": {"ownerReferences": None}, "data": {"text": "mine"}}
            await api.patch(config_map, foreign, kind=PatchKind.MERGE)
            assert next_line(controller).startswith("skipped default/hello")
            assert (await api.get(config_map))["data"] == {"text": "mine"}


@pytest.mark.slow
async def test_replicas_of_the_controller_take_turns_with_the_rights_of_its_manifest(
    local_cluster: LocalCluster, tmp_path: Path
) -> None:
    admin = local_cluster.directory / ".kvstore/local/kube/kubeconfig"
    config = yaml.safe_load(admin.read_text())
    config["users"][0]["user"]["as"] = "system:serviceaccount:team:greetings"
    config["contexts"][0]["context"]["namespace"] = "team"
    (tmp_path / "config").write_text(yaml.safe_dump(config))
    command = sys.executable, EXAMPLES / "controller.py", "config", "--leader-elect"
    async with HttpApi(from_kubeconfig(admin), field_manager="test") as api:
        await runpy.run_path(str(EXAMPLES / "controller.py"))["install"](api, "default")
        await api.create(resource("v1", "namespaces"), {"metadata": {"name": "team"}})
        for obj in yaml.safe_load_all((EXAMPLES / "controller.yaml").read_text()):
            obj["metadata"]["namespace"] = "team"
            await api.create(resource(obj["apiVersion"], f"{obj['kind'].lower()}s"), obj)
        greeting = {"metadata": {"namespace": "team", "name": "a"}, "spec": {"who": "Ann"}}
        await api.create(GREETINGS, greeting)
        with running(*command, cwd=tmp_path) as first:
            assert next_line(first) == "created team/a: Hello, Ann!"
            with running(*command, cwd=tmp_path, stderr=subprocess.STDOUT) as second:
                first.terminate()
                assert first.wait(TIMEOUT_S) == 0
                assert next_line(second) == "INFO became leader of team/greetings"

                await api.patch(Ref(CONFIG_MAPS, "team", "a"), {"immutable": True})
                await api.patch(Ref(GREETINGS, "team", "a"), {"spec": {"who": "Bob"}})
                warning = next_line(second)
                assert warning.startswith("WARNING greetings: reconcile of team/a failed")
                assert "immutable" in warning


async def test_a_forgotten_namespace_or_crd_is_named(
    local_cluster: LocalCluster, caplog: pytest.LogCaptureFixture
) -> None:
    connection = from_kubeconfig(local_cluster.directory / ".kvstore/local/kube/kubeconfig")
    async with HttpApi(connection, field_manager="test") as api, asyncio.TaskGroup() as tasks:
        with pytest.raises(ApiError, match=r"the ConfigMap has no metadata\.namespace"):
            await api.create(CONFIG_MAPS, {"metadata": {"name": "a"}})
        informers = SharedInformers(api)
        informers.store(Resource(group="a.b", version="v1", kind="Widget", plural="widgets"))
        watching = tasks.create_task(informers.run())
        await asyncio.to_thread(wait_until, lambda: "widgets" in caplog.text, TIMEOUT_S, "no log")
        watching.cancel()
    assert "widgets in a.b/v1 failed: 404 page not found; is its CRD installed?" in caplog.text


@pytest.mark.slow
def test_the_controllers_own_test_passes(tmp_path: Path) -> None:
    done = run_pytest("test_controller.py", tmp_path)
    assert done.returncode == pytest.ExitCode.OK, done.stdout + done.stderr


def test_the_search_finds_the_bug_and_prints_what_the_readme_shows(tmp_path: Path) -> None:
    done = run_pytest("test_counter.py", tmp_path)
    assert done.returncode == pytest.ExitCode.TESTS_FAILED, done.stdout + done.stderr
    shown = shown_output(
        EXAMPLES / "README.md", "(cd examples && ../.venv/bin/pytest test_counter.py)"
    )
    assert "    It fails with 1 fault:" in shown
    remaining = iter(done.stdout.splitlines())  # the README omits lines, but keeps their order
    assert [line for line in shown if line not in remaining] == [], done.stdout


def test_the_corrected_counter_passes(tmp_path: Path) -> None:
    done = run_pytest("test_counter_fixed.py", tmp_path, KVSTORE_SEEDS="8")
    assert done.returncode == pytest.ExitCode.OK, done.stdout + done.stderr
