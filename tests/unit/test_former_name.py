"""`cluster`, the former name of `kvstore_kube`, still imports and shadows no other package."""

import os
import subprocess
import sys
from pathlib import Path

import pytest


def printed(directory: Path, program: str) -> str:
    """Run a Python script in `directory`, and return its output."""
    environment = {name: os.environ[name] for name in os.environ if name != "PYTHONSAFEPATH"}
    done = subprocess.run(
        [sys.executable, "-c", program],
        cwd=directory,
        env=environment,
        capture_output=True,
        text=True,
        check=False,
    )
    assert done.returncode == 0, done.stderr
    return done.stdout.strip()


@pytest.mark.slow
def test_the_former_name_imports_the_same_modules(tmp_path: Path) -> None:
    program = """
from cluster.informer import Controller
from cluster.informer.http_api import HttpApi
from cluster.testing import KubeCluster
import kvstore_kube.informer, kvstore_kube.informer.http_api, kvstore_kube.testing
assert Controller is kvstore_kube.informer.Controller
assert HttpApi is kvstore_kube.informer.http_api.HttpApi
assert KubeCluster is kvstore_kube.testing.KubeCluster
print(kvstore_kube.testing.__spec__.name)
"""
    assert printed(tmp_path, program) == "kvstore_kube.testing"


def test_a_users_module_named_cluster_takes_precedence(tmp_path: Path) -> None:
    (tmp_path / "cluster.py").write_text("whose = 'mine'\n")
    assert printed(tmp_path, "import cluster; print(cluster.whose)") == "mine"


def test_a_users_namespace_package_named_cluster_takes_precedence(tmp_path: Path) -> None:
    folder = tmp_path / "cluster" / "testing"
    folder.mkdir(parents=True)
    (folder.parent / "means.py").write_text("whose = 'mine'\n")
    (folder / "__init__.py").write_text("whose = 'mine, too'\n")
    program = "import cluster.means, cluster.testing as t; print(cluster.means.whose, t.whose)"
    assert printed(tmp_path, program) == "mine mine, too"


def test_a_missing_module_is_reported_by_the_requested_name(tmp_path: Path) -> None:
    program = """
try:
    import cluster.nothing
except ModuleNotFoundError as error:
    print(error.name)
"""
    assert printed(tmp_path, program) == "cluster.nothing"
