"""`kvstore proto` names one directory that has the whole client API."""

import re
from pathlib import Path

from click.testing import CliRunner

import kvstore
from kvstore.cli.umbrella import main
from tests.support.readme import ROOT


def test_the_files_are_in_the_package_and_import_only_each_other() -> None:
    directory = Path(CliRunner().invoke(main, ["proto"]).output.removesuffix("\n"))
    assert directory.is_relative_to(Path(kvstore.__file__).resolve().parent)
    texts = {path.name: path.read_text() for path in directory.iterdir()}
    assert {"rpc.proto", "v3lock.proto", "v3election.proto", "revisions.proto"} <= texts.keys()
    for text in texts.values():
        assert set(re.findall(r'^import "(.*)";', text, re.MULTILINE)) <= texts.keys()
        assert 'option go_package = "./etcdpb";' in text


def test_the_paths_of_earlier_releases_lead_to_the_same_files() -> None:
    for path in ("etcd/rpc.proto", "etcd/kv.proto", "kvstore/revisions.proto"):
        assert (ROOT / "proto" / path).samefile(ROOT / "kvstore/wire/proto" / Path(path).name)
