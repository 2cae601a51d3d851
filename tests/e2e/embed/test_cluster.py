"""Nodes with `address` and `peers`: they found, join, leave, and refuse what does not fit."""

import asyncio
import logging
import signal
import socket
import ssl
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from kvstore.client import Client
from kvstore.embed import (
    AddressInUse,
    AsyncNode,
    Certificates,
    LeaveFailed,
    Node,
    PeersDiffer,
    StartTimeout,
    UntrustedPeers,
    WrongDirectory,
    client_tls,
    export_client_tls,
    generate_secret,
)
from kvstore.testing.waiting import wait_until, wait_until_async
from tests.e2e.embed.hosts import PATIENT
from tests.e2e.embed.processes import (
    application,
    data_files,
    members_of,
    opening,
    supervisors_of,
    wait_until_nothing_runs,
)
from tests.support.tls.files import MEMBER, TlsFiles
from tests.support.tools.commands import ctl

pytestmark = pytest.mark.slow


def voters(node: Node) -> set[str]:
    members = node.client.member_list()
    return {member.name for member in members if not (member.is_learner or member.is_read_replica)}


def test_a_fourth_node_joins_and_one_that_has_left_no_longer_counts(hosts):
    root = {"user": "root", "password": "pw", "flags": ["--bcrypt-cost=4"]}
    nodes = hosts.found(**root)
    nodes[0].client.user_add("root", "pw")
    nodes[0].client.user_grant_role("root", "root")
    nodes[0].client.auth_enable()
    nodes[0].client.put("k", "v")

    fourth = hosts.open(3, peers=4, **root)
    assert fourth.client.get("k").value == b"v"
    assert voters(fourth) == set(hosts.addresses[:3])

    hosts.open(0, flags=root["flags"]).leave(timeout=120)  # as nobody, beside another user
    assert {member.name for member in fourth.client.member_list()} == set(hosts.addresses[1:])
    wait_until(lambda: voters(fourth) == set(hosts.addresses[1:]), what="three voters", poll_s=0.2)
    wait_until(lambda: members_of(hosts.directories[0]) == [], what="its end", poll_s=0.2)

    nodes[1].close()
    fourth.client.put("k", "with two of three")

    again = hosts.open(0, **root)
    assert again.client.get("k").value == b"with two of three"


def test_close_hands_over_leadership_and_a_node_without_a_quorum_says_for_whom_it_waits(
    hosts, caplog
):
    caplog.set_level(logging.INFO, "kvstore.embed")
    nodes = hosts.found(flags=["--election-timeout=5000"], secret=None)
    statuses = [node.client.status() for node in nodes]
    (number,) = [n for n, status in enumerate(statuses) if status.leader == status.header.member_id]

    nodes.pop(number).close()

    assert "transferring leadership" in caplog.text
    nodes[0].client.put("k", "v")
    assert nodes[0].client.status().raft_term == statuses[number].raft_term + 1

    for node in nodes:
        node.close()

    def names_the_others() -> bool:
        with pytest.raises(StartTimeout) as raised:
            hosts.open(0, timeout=0.5, secret=None)
        return all(address in str(raised.value) for address in hosts.addresses[1:3])

    with hosts.open(0, secret=None, wait=False):
        wait_until(names_the_others, what="the names of the other voters", timeout_s=120)


def test_the_member_of_a_killed_leader_ends_and_the_application_can_come_back(hosts):
    with application() as leader, ThreadPoolExecutor(2) as pool:
        leader.send(opening(hosts.directories[0], **hosts.options(0)))
        nodes = list(pool.map(hosts.open, (1, 2)))
        assert leader.result() is None
        campaign = "election = node.client.election('scheduler', ttl=2); election.campaign('first')"
        assert leader.run(campaign) is None

        leader.process.send_signal(signal.SIGKILL)

        wait_until_nothing_runs(hosts.directories[0])
        election = nodes[0].client.election("scheduler")
        election.campaign("second", timeout=120)
        assert hosts.open(0).client.election("scheduler").leader().value == b"second"
        election.resign()


async def test_a_founder_says_for_whom_it_waits_and_a_canceled_start_leaves_nothing(hosts, caplog):
    directory = hosts.directories[0]
    starting = asyncio.ensure_future(AsyncNode(directory, **hosts.options(0)).start())
    await wait_until_async(lambda: "waiting for peers" in caplog.text, what="the warning")
    assert hosts.addresses[1] in caplog.text

    with pytest.raises(StartTimeout, match=f"after 0.1 s: waiting for .*{hosts.addresses[1]}"):
        await AsyncNode(directory, **hosts.options(0, timeout=0.1)).start()
    for pid in members_of(directory) + supervisors_of(directory):
        process = Path(f"/proc/{pid}")
        shown = (process / "cmdline").read_bytes() + (process / "environ").read_bytes()
        assert hosts.secret.encode() not in shown
    assert not any(hosts.secret in file.read_text() for file in directory.glob("embed/*.pem"))

    starting.cancel()
    with pytest.raises(asyncio.CancelledError):
        await starting
    assert members_of(directory) == []
    assert list(directory.glob("embed/*.pem")) == []


def test_differing_peer_lists_are_named(hosts):
    with application() as other:
        other.send(opening(hosts.directories[1], **hosts.options(1, peers=3)))
        with pytest.raises(PeersDiffer, match=f"the peer lists differ.*{hosts.addresses[2]}"):
            hosts.open(0, peers=2)


def test_what_does_not_belong_to_the_cluster_is_refused_with_its_data_untouched(hosts):
    first = hosts.open(0, peers=1)
    first.client.put("k", "v")
    with pytest.raises(UntrustedPeers, match="same secret"):
        hosts.open(1, peers=1, secret=generate_secret())

    alone = hosts.addresses[2:3]
    with pytest.raises(LeaveFailed, match="last voter"):
        Node(hosts.directories[2], **hosts.options(2) | {"peers": alone}).leave(timeout=0.5)
    before = data_files(hosts.directories[2])

    with pytest.raises(WrongDirectory, match=r"is of cluster.*If you restored this directory"):
        hosts.open(2, peers=1)
    with pytest.raises(WrongDirectory, match="belongs to a node of a cluster"):
        Node(hosts.directories[2])
    assert data_files(hosts.directories[2]) == before
    with socket.create_server(("127.0.0.1", hosts.ports[2])), pytest.raises(AddressInUse):
        Node(hosts.directories[2], **hosts.options(2) | {"peers": alone})
    assert [member.name for member in first.client.member_list()] == [first.name]


def test_a_missing_secret_and_a_taken_address_are_named(hosts, caplog):
    first, second = hosts.found(2)

    async def expect_warning(text: str, **options) -> None:
        node = AsyncNode(hosts.directories[2], **hosts.options(2, peers=2) | options)
        starting = asyncio.ensure_future(node.start())
        await wait_until_async(lambda: text in caplog.text, what=text, timeout_s=120)
        starting.cancel()
        with pytest.raises(asyncio.CancelledError):
            await starting

    asyncio.run(expect_warning("it has a secret or TLS certificates", secret=None))
    status = first.client.status()
    leader = first if status.leader == status.header.member_id else second
    taken = {"address": leader.name, "listen_address": hosts.addresses[2]}
    asyncio.run(expect_warning("already has this node's address", **taken))


def test_a_secret_can_be_changed_and_gives_clients_no_way_into_the_peer_port(hosts):
    new, port = generate_secret(), hosts.ports[3]
    first = hosts.open(0, peers=1, secret=[hosts.secret, new], client_address=f"127.0.0.1:{port}")
    first.client.put("k", "v")
    second = hosts.open(1, peers=1, secret=[new, hosts.secret])
    assert second.client.get("k").value == b"v"

    for use_grpcio in (False, True):
        tls = client_tls(hosts.secret)
        with Client(f"localhost:{port}", tls=tls, use_grpcio=use_grpcio, timing=PATIENT) as client:
            assert client.get("k").value == b"v"
    files = hosts.directories[0] / "embed"
    exported = files.parents[1] / "exported"
    export_client_tls(hosts.secret, exported)
    for ca in (files / "client-ca.pem", exported / "ca.pem"):
        pair = ca.with_name("client.pem"), ca.with_name("client-key.pem")
        flags = (f"--cacert={ca}", f"--cert={pair[0]}", f"--key={pair[1]}")
        assert ctl(f"--endpoints=https://127.0.0.1:{port}", *flags, "get", "k") == "k\nv\n"

    def respond(port: int, ca: str, *, with_certificate: bool) -> bytes:
        context = ssl.create_default_context(cafile=files / ca)
        context.verify_flags |= ssl.VERIFY_X509_STRICT  # the default since Python 3.13
        if with_certificate:
            context.load_cert_chain(*pair)
        raw = socket.create_connection(("127.0.0.1", port), timeout=60)
        with context.wrap_socket(raw, server_hostname="127.0.0.1") as connection:
            try:
                connection.sendall(b"GET /version HTTP/1.1\r\nHost: localhost\r\n\r\n")
                return connection.recv(12)
            except (ssl.SSLError, ConnectionError):
                return b""

    assert respond(port, "client-ca.pem", with_certificate=True) == b"HTTP/1.1 200"
    assert respond(port, "client-ca.pem", with_certificate=False) == b""
    assert respond(hosts.ports[0], "peer-ca.pem", with_certificate=True) == b""


def test_nodes_can_have_certificates_of_their_own(hosts, tmp_path):
    files = TlsFiles(tmp_path)
    certificate, key = files.pair(MEMBER)
    tls = Certificates(ca=files.path("ca"), certificate=certificate, key=key)

    first, second = hosts.found(2, secret=None, tls=tls)

    first.client.put("k", "v")
    assert second.client.get("k").value == b"v"
    assert all(member.peer_urls[0].startswith("https:") for member in first.client.member_list())


def test_a_snapshot_of_a_lone_store_grows_into_a_cluster(hosts, data):
    snapshot, url = str(data.with_name("snapshot.db")), f"https://{hosts.addresses[0]}"
    with Node(data) as lone:
        lone.client.put("k", "v")
        ctl("--endpoints", lone.endpoint, "snapshot", "save", snapshot)
    place = (f"--initial-advertise-peer-urls={url}", f"--initial-cluster=default={url}")
    ctl("snapshot", "restore", snapshot, f"--data-dir={hosts.directories[0]}", *place)

    assert [node.client.get("k").value for node in hosts.found(2)] == [b"v", b"v"]


def test_a_restore_with_the_wrong_scheme_is_refused(hosts, data):
    snapshot, address = str(data.with_name("snapshot.db")), hosts.addresses[0]
    with Node(data) as lone:
        ctl("--endpoints", lone.endpoint, "snapshot", "save", snapshot)
    place = f"--initial-advertise-peer-urls=http://{address}"
    ctl("snapshot", "restore", snapshot, f"--data-dir={hosts.directories[0]}", place)

    with pytest.raises(WrongDirectory, match=f"advertises https://{address}.*make_cluster_of_one"):
        hosts.open(0, peers=1)


def test_a_restore_for_another_address_is_refused_and_can_still_be_opened_alone(hosts, data):
    """Each node with such a directory would be a cluster of its own, and all with one ID."""
    snapshot, restored = str(data.with_name("snapshot.db")), hosts.directories[0]
    with Node(data) as lone:
        lone.client.put("k", "v")
        ctl("--endpoints", lone.endpoint, "snapshot", "save", snapshot)
    ctl("snapshot", "restore", snapshot, f"--data-dir={restored}")

    with pytest.raises(WrongDirectory, match="only voter, at http://localhost:2380, but"):
        hosts.open(0, peers=1)

    with Node(restored) as lone:
        assert lone.client.get("k").value == b"v"
    with pytest.raises(WrongDirectory, match="lone store"):
        hosts.open(0, peers=1)
