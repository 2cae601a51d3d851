"""A member repairs itself during an upgrade, as soon as the leader can replace it.

`make upgrade` runs this, as `python -m tests.compatibility.repairs`.
"""

import shutil

from kvstore.client import Client
from kvstore.testing import KVSTORED, Cluster, Member, Program
from kvstore.testing.waiting import wait_until
from tests.compatibility.released import RELEASED, UNVERSIONED, released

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


if __name__ == "__main__":
    check(released(UNVERSIONED).program, can_repair=False)
    print(f"a member was repaired once the leader no longer ran {UNVERSIONED}")
    check(released(RELEASED).program, can_repair=True)
    print(f"a member was repaired by a leader that runs {RELEASED}")
