"""The examples of the Kubernetes guides run."""

import os
import subprocess
import sys
from pathlib import Path
from typing import NamedTuple

import pytest

from tests.support.kube.kubectl import kubectl_program
from tests.support.ports import free_base_port
from tests.support.readme import ROOT, blocks, editions

pytest_plugins = ["pytester"]
pytestmark = pytest.mark.slow


class Page(NamedTuple):
    """The examples of docs/guides/kubernetes.md."""

    fixture: str
    alone: str
    operator: str = ""
    """Only in version 0.1.1; now in docs/guides/testing_controllers.md."""


@pytest.fixture(params=editions("docs/guides/kubernetes.md"))
def page(request: pytest.FixtureRequest) -> Page:
    return Page(*(block.text for block in request.param if block.language == "python"))


def test_the_standalone_example_needs_no_pytest(page: Page) -> None:
    done = subprocess.run(
        [sys.executable, "-c", page.alone], capture_output=True, text=True, check=False, timeout=240
    )
    assert done.returncode == 0, done.stderr
    assert done.stdout == "['default']\n"


def test_the_documented_test_passes(page: Page, pytester: pytest.Pytester) -> None:
    pytester.makepyfile(test_page=page.fixture)
    pytester.runpytest_subprocess("-p", "no:cacheprovider", timeout=240).assert_outcomes(passed=1)


@pytest.mark.needs(kubectl_program() or "kubectl")
def test_the_documented_commands_run(tmp_path: Path) -> None:
    """Commands that start upstream Kubernetes components are covered by `make interop`."""
    start, use, *_, looking_back = (
        text
        for text in (
            block.text
            for block in blocks(ROOT / "docs/guides/kubernetes.md")
            if block.language == "sh"
        )
        if "kube-" not in text and "programs" not in text and "make " not in text
    )
    (create,) = (
        block.text
        for block in blocks(ROOT / "docs/guides/control_plane.md")
        if block.language == "sh"
    )
    port = free_base_port()
    start = start.replace("local up", f"local up -d --base-port {port}")
    assert " --revision 62\n" in looking_back
    looking_back = looking_back.replace(
        " 62\n", ' "$(kvstore kube history deployment web | sed 1q | cut -f 1)"\n'
    )
    change = "kubectl label deployment web tier=front\n"
    programs = f"{Path(sys.executable).parent}:{os.environ['PATH']}"
    environment = {**os.environ, "PATH": programs, "HOME": str(tmp_path)}

    def shell(script: str) -> str:
        done = subprocess.run(
            ["bash", "-euxc", script],
            cwd=tmp_path,
            env=environment,
            capture_output=True,
            text=True,
            timeout=240,
            check=False,
        )
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout

    try:
        printed = shell(start + use + create + change + looking_back)
    finally:
        shell("kvstore local stop")
    assert "hello: world" in printed
    assert printed.count("+    tier: front") == 2


HANDLERS = """
import kopf

@kopf.on.create("configmaps")
def greet(patch, **_):
    patch.metadata.labels["greeted"] = "yes"
"""
GREETED = """

import time

from kubernetes import client, config


def test_a_config_map_is_greeted(operator, kubeconfig, kube_namespace):
    config.load_kube_config(str(kubeconfig))
    core = client.CoreV1Api()
    core.create_namespaced_config_map(
        kube_namespace, client.V1ConfigMap(metadata=client.V1ObjectMeta(name="a"))
    )
    deadline = time.monotonic() + 60
    while not core.read_namespaced_config_map("a", kube_namespace).metadata.labels:
        assert time.monotonic() < deadline
        time.sleep(0.1)
"""


def test_the_documented_fixtures_run_an_operator_and_inject_faults(
    pytester: pytest.Pytester,
) -> None:
    page = blocks(ROOT / "docs/guides/testing_controllers.md")
    examples = "\n\n".join(block.text for block in page if block.language == "python")
    pytester.makepyfile(handlers=HANDLERS, test_page=examples + GREETED)
    pytester.runpytest_subprocess("-p", "no:cacheprovider", timeout=240).assert_outcomes(passed=2)
