"""A node's own files: where its paths are on the machine, and what containers get mounted."""

from pathlib import Path

import pytest

from kvstore_kube.kubelet.runtime.interface import CannotStart, ContainerConfig
from kvstore_kube.kubelet.sandbox.node_files import NodeFiles
from tests.support.features import needs_o_path, needs_proc

pytestmark = [needs_o_path, needs_proc]


@pytest.fixture
def root(tmp_path):
    return tmp_path / "root"


@pytest.fixture
def shared(tmp_path):
    (tmp_path / "shared").mkdir()
    return tmp_path / "shared"


@pytest.fixture
def files(root, shared):
    return NodeFiles(root, "n1", [shared])


def mounted(files, path, sub_path="", **more):
    volume = files.locate(Path(path))
    config = ContainerConfig(["x"], {}, "/", mounts={"/m": str(volume / sub_path)}, **more)
    return files.mounted(config, [str(volume)], Path("/pods/uid"))


def test_a_new_node_has_what_agents_expect_and_keeps_its_files(files, root):
    assert files.locate(Path("/etc/hostname")).read_text() == "n1\n"
    assert files.locate(Path("/var/log")).is_dir()
    assert files.locate(Path("/var/run/x")) == root / "run/x"
    assert files.locate(Path("/dev/shm/x")) == root / "dev/shm/x"
    identity = (root / "etc/machine-id").read_text()
    assert NodeFiles(root, "n1").locate(Path("/etc/machine-id")).read_text() == identity


def test_no_symlink_leads_out(files, root, shared, tmp_path):
    (outside := tmp_path / "outside").mkdir()
    (root / "absolute").symlink_to(outside)
    (root / "relative").symlink_to("../outside")
    (shared / "link").symlink_to(outside)
    for way in ("/absolute", "/relative", f"{shared}/link", f"/proc/self/root{outside}"):
        files.create(Path(way, "made"))
        assert files.locate(Path(way, "made")).is_relative_to(root)
        assert files.locate(Path(way, "made")).is_dir()
    assert list(outside.iterdir()) == []
    (root / "loop").symlink_to("/loop")
    with pytest.raises(OSError, match="levels of symbolic links"):
        files.locate(Path("/loop"))


def test_a_shared_path_is_the_machines(files, root, shared):
    files.create(shared / "file", is_file=True)
    assert (shared / "file").is_file()
    (root / "link").symlink_to(shared)
    assert files.locate(Path("/link/file")) == shared / "file"


def test_nothing_is_created_in_the_kernels_files(files):
    with pytest.raises(OSError, match="read-only"):
        files.create(Path("/proc/absent"))
    with pytest.raises(CannotStart, match="read-only"):
        mounted(files, "/proc", "absent")


def test_the_top_directory_comes_with_what_is_mounted_in_it(files, root, shared):
    config = mounted(files, "/")
    kernel = {f"/m{path}": path for path in ("/dev", "/proc", "/sys")}
    own = {"/m": str(root), "/m/dev/shm": f"{root}/dev/shm", f"/m{shared}": str(shared)}
    assert config.mounts == kernel | own
    assert set(config.read_only) == set(config.read_only_trees) == set(kernel)
    assert set(mounted(files, "/", read_only=["/m"]).read_only) == set(config.mounts)


def test_a_sub_path_is_resolved_as_on_the_node(files, root):
    assert mounted(files, "/", "sys/class").mounts == {"/m": "/sys/class"}
    assert mounted(files, "/", "sys/class").read_only_trees == ["/m"]
    (root / "var/log/inside").symlink_to("/var/log/app")
    assert mounted(files, "/var/log", "inside").mounts == {"/m": f"{root}/var/log/app"}
    (root / "var/log/outside").symlink_to("/etc")
    with pytest.raises(CannotStart, match="leaves the volume"):
        mounted(files, "/var/log", "outside")


def test_a_kernel_path_is_writable_once_it_is_shared(root):
    assert mounted(NodeFiles(root, "n1", [Path("/sys")]), "/sys").read_only == []
