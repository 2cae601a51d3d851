"""The member follows the application's release, its path and its options."""

import os
import signal
import sys
from types import SimpleNamespace

import pytest

from kvstore.embed import InvalidOptions, Node, OptionsConflict, StartFailed
from kvstore.testing.waiting import wait_until
from tests.e2e.embed.processes import application, members_of, opening, supervisors_of
from tests.e2e.embed.releases import Release

pytestmark = pytest.mark.slow

_READ = "result = node.client.within(60).get('k').value.decode()"


def wait_for_member(data, condition) -> None:
    wait_until(lambda: any(map(condition, members_of(data))), what="the member", poll_s=0.1)


def test_the_member_moves_only_when_its_release_has_ended_or_was_deleted(data, tmp_path):
    release = Release(tmp_path / "release")
    with Node(data) as node, application(inside=release.inside) as other:
        node.client.put("k", "v")
        first = members_of(data)
        assert other.run(opening(data) + _READ) == "v"
        assert members_of(data) == first

        node.close()
        wait_for_member(data, release.runs)
        second = members_of(data)
        with Node(data):  # as a worker that the old web server has replaced
            assert members_of(data) == second

            release.delete()
            wait_for_member(data, lambda pid: pid not in second)
            assert other.run(_READ) == "v"


def test_the_member_gets_the_path_but_not_the_modules_of_the_application(data, tmp_path):
    release = Release(tmp_path / "release")
    libraries = (release.packages / "libraries.pth").read_text().splitlines()
    (release.packages / "libraries.pth").unlink()
    (own := tmp_path / "own").mkdir()
    (own / "lmdb.py").write_text("raise SystemExit('the module of the application')")
    (working := tmp_path / "working").mkdir()
    with application(inside=release.inside) as app:
        app.run(f"import os, sys; sys.path = [{str(own)!r}, *sys.path, *{libraries!r}]")
        app.run(f"os.chdir({str(working)!r})")
        assert app.run(opening(data) + "node.client.put('k', 'v')") is None

        working.rmdir()
        os.kill(members_of(data)[0], signal.SIGKILL)
        assert app.run(_READ) == "v"

        (supervisor,) = supervisors_of(data)
        (release.packages / "kvstore/cli/supervised_server.py").unlink()
        os.kill(members_of(data)[0], signal.SIGKILL)
        wait_until(lambda: supervisor not in supervisors_of(data), what="its end", poll_s=0.1)


def test_deferred_options_apply_once_the_former_ones_are_closed(data):
    flags, address = ["--quota-backend-bytes=50000000"], "127.0.0.1:1"
    with Node(data) as old:
        with pytest.raises(OptionsConflict, match="or pass defer_options=True"):
            Node(data, flags=flags)
        with pytest.raises(OptionsConflict, match="address is None there"):
            Node(data, address=address, peers=address, defer_options=True)
        with pytest.raises(InvalidOptions, match="quota-bakend"):
            Node(data, flags=["--quota-bakend-bytes=1"], defer_options=True)
        with Node(data, flags=flags, defer_options=True) as new:
            assert new.pid == old.pid
            old.close()
            wait_until(
                lambda: new.client.within(60).status().db_size_quota == 50_000_000, what="the quota"
            )


def test_dropped_nodes_neither_pile_up_nor_conflict_and_a_daemon_gets_its_member_back(data):
    with application() as app:
        app.run("import os, threading")
        assert app.run(opening(data) * 10 + "result = threading.active_count()") <= 4
        assert app.run("client = node.client; del node; client.put('k', 'v')") is None
        assert app.run(opening(data, name="other")).startswith("OptionsConflict")
        assert app.run("client.get('k'); del client\n" + opening(data, name="other")) is None

        assert app.run("os.closerange(3, 256); own = [os.dup(2) for _ in range(9)]") is None
        os.kill(members_of(data)[0], signal.SIGKILL)
        assert app.run(_READ) == "v"
        assert app.run("node.close(); [*map(os.fstat, own)]") is None


def test_a_frozen_program_is_told_what_to_ship(data, monkeypatch):
    monkeypatch.setattr(sys, "frozen", True, raising=False)
    with pytest.raises(StartFailed, match=r"a frozen program.*Ship a virtual environment"):
        Node(data)


def test_a_master_of_uwsgi_without_threads_is_told_the_option(data, monkeypatch):
    uwsgi = SimpleNamespace(has_threads=0, worker_id=lambda: 0, masterpid=os.getpid)
    monkeypatch.setitem(sys.modules, "uwsgi", uwsgi)
    with pytest.raises(StartFailed, match="--enable-threads"):
        Node(data)
