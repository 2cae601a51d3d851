"""Processes on copies of a member's disk, beside real members that only look like such copies."""

import shutil
from pathlib import Path

import pytest

from kvstore.client import Client
from tests.support.clusters.process import (
    KVSTORED,
    READY_LINE,
    ClusterProcess,
    MemberProcess,
    Place,
    wait_until,
)
from tests.support.ports import free_ports
from tests.support.tls.files import TlsFiles

pytestmark = [pytest.mark.slow]

ROOT = {"user": "root", "password": "secret"}
WAITS = "waits until a peer dials it"


def copy_of(
    member: MemberProcess, name: str, *flags: str, tls: TlsFiles | None = None
) -> MemberProcess:
    """Copy the disk of a stopped member for a process with its own ports."""
    client, peer, secured = free_ports(3)
    place = Place(
        name=name,
        directory=member.log_file.parent / f"copy-{peer}",
        client_port=client,
        peer_port=peer,
        secured_port=secured if tls else None,
    )
    copy = MemberProcess(KVSTORED, place, [*flags, *(tls.server_flags() if tls else ())])
    shutil.copytree(member.data_dir, copy.data_dir)
    return copy


def place_of(member: MemberProcess) -> Path:
    return member.data_dir / "member" / "place"


def stop_once_dialed(member: MemberProcess) -> None:
    wait_until(place_of(member).exists, 60, "the member records no place")
    member.stop()


def member_ids(client: Client) -> dict[str, int]:
    return {member.name: member.member_id for member in client.member_list()}


def test_no_copy_takes_the_place_of_a_member_that_reboots(tmp_path: Path) -> None:
    tls = TlsFiles(tmp_path)
    with ClusterProcess(KVSTORED, 3, flags=["--bcrypt-cost=4"], tls=tls) as cluster:
        member, other, _ = cluster.members
        with Client(other.endpoint) as client:
            before = member_ids(client)
            client.user_add(ROOT["user"], ROOT["password"])
            client.user_grant_role(ROOT["user"], "root")
            client.auth_enable()
        stop_once_dialed(member)
        same_flags = ("--initial-advertise-peer-urls", member.peer_url)
        staging = copy_of(member, "staging", tls=tls)
        place_of(staging).unlink()  # as in the directory of an earlier release
        twin = copy_of(member, member.name, *same_flags, tls=tls)
        damaged = copy_of(member, member.name, *same_flags, tls=tls)
        place_of(damaged).unlink()
        (segment, *_) = sorted(damaged.data_dir.glob("member/wal/*.wal"))
        segment.write_bytes(b"damaged")
        cluster.members += [staging, twin, damaged]
        for copy in (staging, twin, damaged):
            copy.start()

        assert staging.wait_for_exit(90) == 1
        assert "its --name and peer URLs are not the member's" in staging.log()
        assert damaged.wait_for_exit(90) == 1
        assert "no peer reaches this process at the member's peer URL" in damaged.log()
        assert segment.read_bytes() == b"damaged"
        twin.wait_for_log(WAITS)

        member.start()
        member.wait_for_log(READY_LINE)
        assert twin.wait_for_exit(90) == 1
        assert "connected to another process" in twin.log()
        assert "member update" in twin.log()
        for copy in (staging, twin):
            assert READY_LINE not in copy.log()
            assert "Traceback" not in copy.log()
        with Client(member.endpoint, **ROOT) as client:  # type: ignore[arg-type]
            assert member_ids(client) == before


def test_a_copy_that_cannot_tell_that_it_is_one_leaves_a_running_member_its_links() -> None:
    with ClusterProcess(KVSTORED, 3) as cluster:
        member, other, _ = cluster.members
        member.stop()
        twin = copy_of(member, member.name, "--initial-advertise-peer-urls", member.peer_url)
        place_of(twin).unlink(missing_ok=True)
        cluster.start()
        cluster.members.append(twin)
        twin.start()

        other.wait_for_log("a second process claims to be a connected peer")
        with Client(member.endpoint) as client:
            client.put("k", "v")
        assert twin.wait_for_exit(90) == 1
        assert READY_LINE not in twin.log()
        assert "lost connection to peer" not in member.log()

        member.stop()
        twin.start()  # as a supervisor does
        twin.wait_for_log(WAITS)


def test_a_member_that_was_copied_to_a_new_address_joins_after_member_update() -> None:
    with ClusterProcess(KVSTORED, 3) as cluster, Client(cluster.endpoints[1]) as client:
        member, before = cluster.members[0], member_ids(client)
        stop_once_dialed(member)
        moved = cluster.members[0] = copy_of(member, member.name)
        moved.start()
        moved.wait_for_log(WAITS)
        client.member_update(before[member.name], [moved.peer_url])
        moved.wait_for_log(READY_LINE)
        assert member_ids(client) == before


def test_members_whose_disks_were_all_moved_find_each_other_whatever_they_advertise() -> None:
    with ClusterProcess(KVSTORED, 2) as cluster:
        for member in cluster.members:
            stop_once_dialed(member)
        for member in cluster.members:
            old = member.data_dir.rename(member.data_dir.with_name("old"))
            shutil.copytree(old, member.data_dir)
            url = f"http://127.0.0.1:{free_ports(1)[0]}"
            member.start_with("--name", f"new-{member.name}", "--initial-advertise-peer-urls", url)
        for member in cluster.members:
            member.wait_for_log(READY_LINE)


def test_a_member_that_cannot_be_dialed_restarts_and_repairs_itself() -> None:
    cluster = ClusterProcess(KVSTORED, 3)
    member = cluster.members[0]
    behind_nat = ("--listen-peer-urls", f"http://127.0.0.1:{free_ports(1)[0]}")
    member.start_with(*behind_nat)
    with cluster, Client(cluster.endpoints[1]) as client:
        before = member_ids(client)
        member.kill()
        member.start_with(*behind_nat)
        member.wait_for_log(READY_LINE)
        member.kill()
        shutil.rmtree(member.data_dir)
        member.start_with(*behind_nat)
        member.wait_for_log(READY_LINE)
        assert member_ids(client)[member.name] != before[member.name]
