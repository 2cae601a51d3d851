"""What `local up --nodes` says about the isolation that a cluster lacks."""

import json
from pathlib import Path

import click
import pytest

from kvstore.local.companion import Place
from kvstore_kube.kubelet.runtime.runc_runtime import why_unavailable
from kvstore_kube.launcher import host_paths, nodes

pytestmark = pytest.mark.slow


def notes(directory: Path, **options: str) -> str:
    place = Place(directory=directory, base_port=20000, profile={}, argument="1", options=options)
    return "\n".join(nodes.plan(place).announcement)


def test_process_pods_are_announced_as_not_isolated(tmp_path: Path) -> None:
    assert "are not isolated" in notes(tmp_path)


def test_the_choice_of_host_paths_is_remembered(tmp_path):
    share, kube = {"share": json.dumps([str(tmp_path)])}, tmp_path / "kube"
    assert host_paths.NOTE in notes(tmp_path)
    with pytest.raises(click.ClickException, match="requires --host-paths node"):
        notes(tmp_path, **share)
    assert host_paths.NOTE not in notes(tmp_path, **{"host-paths": "node"}, **share)
    assert host_paths.NOTE not in notes(tmp_path)
    for path, why in (("/", "--host-paths machine"), (f"{tmp_path}/gone", "does not exist")):
        with pytest.raises(click.ClickException, match=why):
            notes(tmp_path, share=json.dumps([path]))
    assert host_paths.shared(kube) == [tmp_path]
    notes(tmp_path, **{"host-paths": "node"})
    assert host_paths.shared(kube) == []
    assert host_paths.NOTE in notes(tmp_path, **{"host-paths": "machine"})


def test_nodes_that_get_namespaces_are_announced_and_the_other_choice_is_remembered(tmp_path):
    def is_shared(**options):
        place = Place(
            directory=tmp_path,
            base_port=20000,
            profile={},
            argument="1:namespaces",
            options=options,
        )
        plan, flag = nodes.plan(place), "--no-node-namespaces"
        assert (flag in plan.command) != (flag in "".join(plan.announcement))
        return flag in plan.command

    assert not is_shared()
    assert is_shared(**{"node-namespaces": "no"})
    assert is_shared()
    assert not is_shared(**{"node-namespaces": "yes"})


@pytest.mark.needs("runc", "skopeo", "umoci")
def test_without_process_pods_the_shared_network_is_still_announced(tmp_path: Path) -> None:
    if why := why_unavailable():
        pytest.skip(why)
    for printed in (notes(tmp_path, **{"process-pods": "no"}), notes(tmp_path)):
        assert "are not isolated" not in printed
        assert "can reach the store" in printed
