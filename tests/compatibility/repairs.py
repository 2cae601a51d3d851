"""A member repairs itself during an upgrade, as soon as the leader can replace it.

A copy of a member's disk does not get in meanwhile.

`make upgrade` runs this, as `python -m tests.compatibility.repairs`.
"""

import contextlib
import shutil
import tempfile
from collections.abc import Iterator
from pathlib import Path

from kvstore.client import Client
from kvstore.testing import KVSTORED, Cluster, Member, Program
from kvstore.testing.waiting import wait_until
from tests.compatibility.released import RELEASED, UNVERSIONED, VERSION_0_2, released
from tests.support.clusters.process import READY_LINE, MemberProcess, Place
from tests.support.ports import free_ports

_STEP_S = 120.0


def _ids(client: Client) -> dict[str, int]:
    return {member.name: member.member_id for member in client.member_list()}


def _wait_for_log(member: Member, text: str) -> None:
    wait_until(lambda: text in member.log(), timeout_s=_STEP_S, what=f"{text!r} in the log")


def check(release: Program, *, can_repair: bool) -> None:
    with Cluster(3, program=release, flags=()) as cluster:
        old, upgraded, emptied = cluster.members
        with cluster.client() as client:
            client.put("k", "v")
        for member in (upgraded, emptied):
            member.stop()
            member.program = KVSTORED
            member.start()
            cluster.wait_until_healthy()
        with cluster.client() as client:
            before = _ids(client)
            client.move_leader(before[old.name])

        emptied.kill()
        shutil.rmtree(emptied.data_dir)
        emptied.start()
        if not can_repair:
            _wait_for_log(emptied, "the leader is of an earlier release")
            with old.client() as client:
                client.move_leader(before[upgraded.name])
        _wait_for_log(old if can_repair else upgraded, "a new voter has caught up")

        # The old member and the successor must now be a quorum.
        upgraded.stop()
        emptied.wait_until_healthy()
        with emptied.client() as client:
            assert [kv.value for kv in client.range("k").kvs] == [b"v"]
            assert [name for name, _ in _ids(client).items() - before.items()] == [emptied.name]


def _restart(member: Member, program: Program) -> None:
    member.stop()
    member.program = program
    member.start()
    member.wait_until_healthy()


@contextlib.contextmanager
def _copy_of(member: Member) -> Iterator[MemberProcess]:
    """Stop a member, and run the working tree's server with its name on a copy of its disk."""
    member.stop()
    with tempfile.TemporaryDirectory() as directory:
        client, peer = free_ports(2)
        place = Place(
            name=member.name, directory=Path(directory), client_port=client, peer_port=peer
        )
        copy = MemberProcess(KVSTORED, place, ())
        shutil.copytree(member.data_dir, copy.data_dir)
        copy.start()
        try:
            yield copy
        finally:
            copy.kill()


def check_copies(release: Program) -> None:
    with Cluster(3, program=release, flags=()) as cluster:
        member, *others = cluster.members
        _restart(member, KVSTORED)
        with _copy_of(member) as copy:  # among peers that know nothing of copies
            copy.wait_for_log("waits until a peer dials it")
            member.start()
            member.wait_until_healthy()
            assert copy.wait_for_exit(_STEP_S) == 1
            assert READY_LINE not in copy.log()

    with Cluster(3, program=release, flags=()) as cluster:
        member, *others = cluster.members
        for other in others:
            _restart(other, KVSTORED)
        with _copy_of(member) as copy:  # which has no record of its place
            copy.wait_for_log(READY_LINE)
            member.start()
            member.wait_until_healthy()
            copy.wait_for_exit(_STEP_S)  # as removed, if the member had to be replaced

        with cluster.client() as client:
            before = _ids(client)
        member.kill()
        shutil.rmtree(member.data_dir)
        member.start()
        member.wait_until_healthy()
        with member.client() as client:
            assert _ids(client)[member.name] != before[member.name]


if __name__ == "__main__":
    check(released(UNVERSIONED).program, can_repair=False)
    print(f"a member was repaired once the leader no longer ran {UNVERSIONED}")
    for commit in (VERSION_0_2, RELEASED):
        check(released(commit).program, can_repair=True)
        print(f"a member was repaired by a leader that runs {commit}")
    check_copies(released(VERSION_0_2).program)
    print(f"copies of a disk stopped beside members that run {VERSION_0_2}")
