"""proto/ and the directories of `kvstore proto` each have the whole client API."""

import re
from pathlib import Path

import pytest
from click.testing import CliRunner, Result

import kvstore
from kvstore.cli.umbrella import main
from tests.support.readme import ROOT

PROTO = ROOT / "proto"


def export(target: Path) -> Result:
    return CliRunner().invoke(main, ["proto", "--export", str(target)])


def files_in(directory: Path) -> dict[str, str]:
    paths = directory.rglob("*.proto")  # does not follow the links for earlier releases
    return {path.relative_to(directory).as_posix(): path.read_text() for path in paths}


def test_the_files_are_in_the_package_and_import_only_each_other() -> None:
    directory = Path(CliRunner().invoke(main, ["proto"]).output.removesuffix("\n"))
    assert directory.is_relative_to(Path(kvstore.__file__).resolve().parent)
    texts = {path.name: path.read_text() for path in directory.iterdir()}
    assert {"rpc.proto", "v3lock.proto", "v3election.proto", "revisions.proto"} <= texts.keys()
    for text in texts.values():
        assert set(re.findall(r'^import "(.*)";', text, re.MULTILINE)) <= texts.keys()
        assert 'option go_package = "./etcdpb";' in text


@pytest.mark.skipif((PROTO / "etcd").is_file(), reason="this copy lacks symbolic links")
def test_the_paths_of_earlier_releases_lead_to_the_same_files() -> None:
    for path in ("etcd/rpc.proto", "etcd/kv.proto", "kvstore/revisions.proto"):
        assert (ROOT / "proto" / path).samefile(ROOT / "kvstore/wire/proto" / Path(path).name)


def test_the_repository_has_regular_files_whose_imports_are_relative_to_proto() -> None:
    assert [path for path in (PROTO / "etcd_api").iterdir() if path.is_symlink()] == []
    texts = files_in(PROTO)
    assert "service KV {" in texts["etcd_api/rpc.proto"]
    for text in texts.values():
        assert set(re.findall(r'^import "(.*)";', text, re.MULTILINE)) <= texts.keys()


def test_python_stubs_form_one_package_that_is_not_grpc_kvstore_or_python_etcd() -> None:
    assert {name.rpartition("/")[0] for name in files_in(PROTO)} == {"etcd_api"}


def test_an_export_equals_the_repository_and_can_be_repeated(tmp_path: Path) -> None:
    target = tmp_path / "my project" / "proto"
    for _ in range(2):
        result = export(target)
        assert (result.exit_code, result.output) == (0, f"{target}\n")
        assert files_in(target) == files_in(PROTO)


def test_an_export_writes_nothing_if_a_file_differs(tmp_path: Path) -> None:
    (tmp_path / "etcd_api").mkdir()
    (tmp_path / "etcd_api/rpc.proto").write_text("mine")
    result = export(tmp_path)
    assert result.exit_code == 1
    assert "etcd_api/rpc.proto exists and differs" in result.output
    assert files_in(tmp_path) == {"etcd_api/rpc.proto": "mine"}


@pytest.mark.parametrize(
    ("target", "message"),
    [("etcd_api", "is a file"), (".", "Choose a directory that you can write")],
)
def test_an_export_names_a_file_that_is_in_the_way(
    target: str, message: str, tmp_path: Path
) -> None:
    (tmp_path / "etcd_api").touch()
    result = export(tmp_path / target)
    assert result.exit_code != 0
    assert message in result.output
