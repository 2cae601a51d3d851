"""New clusters whose members find each other through a discovery service."""

import asyncio
from collections.abc import Iterator
from pathlib import Path

import pytest

from kvstore.base.ids import MemberId
from kvstore.client import Client
from kvstore.server.config.discovery import DiscoveryRefused, DiscoverySettings
from kvstore.server.discovery.initial_cluster import discover
from kvstore.testing.waiting import wait_until_async
from tests.support.clusters.process import (
    KVSTORED,
    READY_LINE,
    ClusterProcess,
    MemberProcess,
    Place,
    Program,
)
from tests.support.ports import free_ports

pytestmark = [pytest.mark.slow]

TOKEN = "8a59-test"


@pytest.fixture
def service(candidate: Program) -> Iterator[ClusterProcess]:
    with ClusterProcess(candidate, 1) as running:
        yield running


def new_member(name: str, directory: Path, service: ClusterProcess) -> MemberProcess:
    client_port, peer_port = free_ports(2)
    place = Place(
        name=name, directory=directory / name, client_port=client_port, peer_port=peer_port
    )
    flags = [f"--discovery-endpoints={service.endpoints[0]}", f"--discovery-token={TOKEN}"]
    return MemberProcess(KVSTORED, place, flags)


def test_members_that_share_a_token_form_one_cluster(
    service: ClusterProcess, tmp_path: Path
) -> None:
    with Client(service.endpoints) as client:
        client.put(f"/_etcd/registry/{TOKEN}/_config/size", "2")
    members = [new_member(name, tmp_path, service) for name in ("a", "b")]
    late = new_member("late", tmp_path, service)
    try:
        for member in members:
            member.start()
        for member in members:
            member.wait_for_log(READY_LINE)
        late.start()
        assert late.wait_for_exit() == 1
        assert "discovery: cluster is full" in late.log()
        service.close()
        # A member stores the result, and does not query the service again.
        members[0].kill()
        members[0].start()
        members[0].wait_for_log(READY_LINE)
        with Client(members[0].endpoint) as client:
            assert sorted(member.name for member in client.member_list()) == ["a", "b"]
    finally:
        for member in members:
            if member.is_running:
                member.kill()


def test_a_token_without_a_cluster_size_is_refused(service: ClusterProcess, tmp_path: Path) -> None:
    member = new_member("a", tmp_path, service)
    member.start()
    assert member.wait_for_exit() == 1
    assert "discovery: size key not found" in member.log()


def test_a_member_waits_for_the_service_and_reports_its_refusals(service, caplog):
    async def register():
        settings = DiscoverySettings(endpoints=tuple(service.endpoints), token=TOKEN, timeout_s=0.2)
        return await discover(settings, MemberId(1), "a=http://127.0.0.1:1")

    async def register_during_an_outage():
        service.members[0].pause()
        try:
            registration = asyncio.create_task(register())
            await wait_until_async(lambda: "cannot reach" in caplog.text, what="a warning")
        finally:
            service.members[0].resume()
        return await registration

    with Client(service.endpoints) as client:
        for size in ("0", "-1", "two"):
            client.put(f"/_etcd/registry/{TOKEN}/_config/size", size)
            with pytest.raises(DiscoveryRefused, match="size key is bad"):
                asyncio.run(register())
        client.put(f"/_etcd/registry/{TOKEN}/_config/size", "1")
        assert asyncio.run(register_during_an_outage()) == "a=http://127.0.0.1:1"
        client.user_add("root", "secret")
        client.user_grant_role("root", "root")
        client.auth_enable()
    with pytest.raises(DiscoveryRefused, match="user name is empty"):
        asyncio.run(register())
