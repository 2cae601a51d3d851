"""A local cluster's topology follows from its options, and round-trips through the state file."""

import shlex
from dataclasses import replace
from pathlib import Path

import pytest

from kvstore.local.tls_directory import TlsDirectory
from kvstore.local.topology import LocalState, Topology, UnknownState
from kvstore.local.up import _make_certificates
from kvstore.local.view import page_line
from kvstore.server.config.settings import load
from kvstore.server.tls.certificates import Names
from tests.support.tls.files import released_directory

TOPOLOGY = Topology(directory=Path("/d"), base_port=2379, size=3)


def test_client_ports_are_ten_apart_and_peers_follow_them() -> None:
    ports = [(member.client_port, member.peer_port) for member in TOPOLOGY.members]
    assert ports == [(2379, 2380), (2389, 2390), (2399, 2400)]
    assert (
        TOPOLOGY.client_urls == "http://127.0.0.1:2379,http://127.0.0.1:2389,http://127.0.0.1:2399"
    )


def test_every_member_keeps_its_data_under_the_directory() -> None:
    assert len({member.data_dir for member in TOPOLOGY.members}) == 3
    assert all(member.data_dir.parent == Path("/d") for member in TOPOLOGY.members)


def test_the_flags_form_a_valid_configuration() -> None:
    for member in TOPOLOGY.members:
        config = load(TOPOLOGY.flags(member), {})
        assert config.bootstrap_problems() == []
        assert config.notes == ()
        assert config.data_dir == member.data_dir
        assert list(config.cluster.initial_members) == ["m1", "m2", "m3"]


def test_a_cluster_that_an_older_release_created_refuses_foreign_pages() -> None:
    stored = '{"format": 1, "base_port": 2379, "size": 1, "member_pids": {}, "launcher_pid": null}'
    topology = LocalState.from_json(stored, Path("/shop/.kvstore/local")).topology
    listen = load(topology.flags(topology.members[0]), {}).listen
    assert (listen.is_same_origin_only, listen.cors) == (True, ())
    assert listen.host_whitelist == ("localhost", "127.0.0.1", "::1")
    assert listen.ui_cluster_name == "local-shop"


def test_with_tls_the_page_is_reached_through_kvstore_ui() -> None:
    member = replace(TOPOLOGY, is_tls=True).members[0]
    line = page_line(member, Path("/my dir/profile.json"))
    assert "KVSTORECTL_PROFILE='/my dir/profile.json' " in line
    words = " ".join(shlex.split(line))  # the program's path is quoted if it has a space
    assert words.endswith("kvstore ui --cert /d/tls/ui.pem --key /d/tls/ui-key.pem")


def test_the_certificate_for_kvstore_ui_has_no_common_name(tmp_path: Path) -> None:
    """The JSON gateway would reject it once authentication is enabled."""
    topology = replace(TOPOLOGY, directory=tmp_path, is_tls=True)
    directory = TlsDirectory(topology.tls_directory)
    for _ in ("a new cluster", "one of an older release"):
        _make_certificates(topology)
        assert directory.names("ui") == Names("", [])
        directory.pair("ui")[0].unlink()


@pytest.mark.parametrize("has_ca_key", [True, False])
def test_the_tls_directory_of_a_release_keeps_working(tmp_path: Path, *, has_ca_key: bool) -> None:
    topology = replace(TOPOLOGY, directory=tmp_path, is_tls=True)
    released_directory(topology.tls_directory)
    if not has_ca_key:
        (topology.tls_directory / "ca-key.pem").unlink()

    _make_certificates(topology)

    listen = load(topology.flags(topology.members[0]), {}).listen
    assert listen.peer_tls.allowed_hosts == ("localhost",)
    assert bool(listen.client_tls.crl) == bool(listen.peer_tls.crl) == has_ca_key


def test_the_state_is_read_back_as_it_was_written() -> None:
    state = LocalState(topology=TOPOLOGY, member_pids={"m1": 7}, launcher_pid=8)
    assert LocalState.from_json(state.to_json(), Path("/d")) == state


@pytest.mark.parametrize("text", ["", "{}", "[]", "7", '{"format": 2}', '{"format": 1}'])
def test_an_unreadable_state_is_an_error(text: str) -> None:
    with pytest.raises(UnknownState):
        LocalState.from_json(text, Path("/d"))
