"""`kvstore local logs` and `rm` know the files of the add-ons."""

import json

import pytest
from click.testing import CliRunner

from kvstore.local import companion
from kvstore.local.commands import local
from kvstore.local.members import write_state
from kvstore.local.topology import LocalState, Topology


@pytest.fixture
def run(tmp_path):
    topology = Topology(directory=tmp_path, base_port=20000, size=1)
    write_state(LocalState(topology=topology, member_pids={}, launcher_pid=None))
    (tmp_path / companion.STATE_FILE).write_text(json.dumps({"kube": 0, "kube-nodes:1": 0}))
    (tmp_path / "kube").mkdir()
    for name in ("apiserver", "nodes", "kubelet-n1"):
        (tmp_path / "kube" / f"{name}.log").write_text(f"from {name}\n")
    return lambda *words: CliRunner().invoke(local, [*words, f"--dir={tmp_path}"], input="n\n")


@pytest.mark.slow
def test_logs_shows_each_process_that_ls_lists(run):
    assert run("logs", "kubelet-n1").output == "from kubelet-n1\n"
    assert run("logs", "kube").output == "from apiserver\n"
    assert run("logs", "kube-nodes").output == "from nodes\n"
    assert "add-on processes kube-nodes, kubelet-n1, kube\n" in run("logs", "kubelet-n9").output


def test_the_prompt_of_rm_names_what_the_nodes_lose(run, tmp_path):
    assert "all volumes, images and logs of pods" in run("rm").output
    assert (tmp_path / "kube/nodes.log").exists()
