"""`Node("data")`: a durable store that opens no port."""

import asyncio
import json
import logging
import os
import re
import socket
import stat
import subprocess
import threading
import time
import urllib.request
from contextlib import closing, suppress
from pathlib import Path
from types import SimpleNamespace

import pytest

from kvstore.embed import (
    AddressInUse,
    AsyncNode,
    InvalidOptions,
    LeaveFailed,
    Node,
    NodeClosed,
    OptionsConflict,
    StartFailed,
    WrongDirectory,
)
from kvstore.embed.runtime_directory import SUPERVISOR_SOCKET, RuntimeDirectory
from kvstore.testing.errors import FaultUnavailable
from kvstore.testing.small_disk import SmallDisk
from kvstore.testing.waiting import wait_until
from tests.e2e.embed.processes import (
    application,
    data_files,
    members_of,
    opening,
    wait_until_nothing_runs,
)
from tests.support.clusters.etcd import etcd_tool
from tests.support.ports import free_ports
from tests.support.tools.commands import ctl
from tests.support.tools.console import shown_by_kvstore_ui

pytestmark = pytest.mark.slow


def network_sockets(pid: int) -> set[str]:
    opened = set()
    for descriptor in Path(f"/proc/{pid}/fd").iterdir():
        with suppress(FileNotFoundError):
            opened.add(str(descriptor.readlink()))
    tables = [path for name in ("tcp", "udp") for path in Path("/proc/net").glob(f"{name}*")]
    rows = [row.split() for table in tables for row in table.read_text().splitlines()[1:]]
    return opened & {f"socket:[{row[9]}]" for row in rows}


async def test_the_store_is_private_and_durable_wherever_it_is_moved(data, tmp_path, caplog):
    caplog.set_level(logging.INFO, "kvstore.embed")
    threads = set(threading.enumerate())
    with Node(data) as node:
        node.client.put("k", "v")
        assert network_sockets(node.pid) == set()
        assert stat.S_IMODE((data / "embed").stat().st_mode) == 0o700
    assert members_of(data) == []
    assert set(threading.enumerate()) <= threads
    with pytest.raises(NodeClosed):
        node.client.get("k")
    (ready,) = [record for record in caplog.records if record.message.startswith("ready to serve")]
    assert (ready.name, ready.levelname) == ("kvstore.embed.member", "INFO")
    assert ready.fields["member"]

    moved = data.rename(tmp_path / ("too long for a socket, #1? " * 6))
    async with AsyncNode(moved) as second:
        assert (await second.client.get("k")).value == b"v"
        assert ctl("--endpoints", second.endpoint, "get", "k") == "k\nv\n"
    wait_until_nothing_runs(moved)


def test_refusals_name_the_cause_and_leave_the_data_alone(data):
    with Node(data) as node:
        node.client.put("k", "v")
        with pytest.raises(OptionsConflict, match="name is 'lone' there and 'other' here"):
            Node(data, name="other")
        assert node.client.get("k").value == b"v"
    before = data_files(data)
    (port,) = free_ports(1)
    address = f"127.0.0.1:{port}"

    with pytest.raises(WrongDirectory, match="lone store, which cannot join a cluster"):
        Node(data, address=address, peers=[address])
    with pytest.raises(InvalidOptions, match="did you mean --backup-target"):
        Node(data, flags=["--backup-targt=x"])
    with pytest.raises(InvalidOptions, match="max-txn-ops must be >0"):
        Node(data, flags=["--max-txn-ops=0"])
    with socket.create_server(("127.0.0.1", port)), pytest.raises(AddressInUse, match=address):
        Node(data, client_address=address)

    assert data_files(data) == before


def test_the_directory_of_etcd_is_refused(data):
    (data / "member" / "snap").mkdir(parents=True)
    (data / "member" / "snap" / "db").write_bytes(b"bolt")
    with pytest.raises(WrongDirectory, match="is a data directory of etcd"):
        Node(data)
    assert list(data_files(data).values()) == [b"bolt"]


def test_a_full_disk_is_named_and_the_store_starts_once_there_is_space(tmp_path):
    try:
        disk = SmallDisk(tmp_path / "disk", size_mib=200)
    except FaultUnavailable as problem:
        pytest.skip(str(problem))
    data = disk.where / "data"
    with closing(disk), application(inside=disk.inside) as app:
        disk.fill()
        assert app.run(opening(data)).startswith("DiskFull: ")
        disk.free()
        assert app.run(opening(data) + "node.client.put('k', 'v'); node.close()") is None


def test_the_file_shrinks_by_itself_after_a_compaction(data):
    with Node(data, flags=["--auto-defrag-threshold-megabytes=1"]) as node:
        client = node.client
        for _ in range(8):
            client.put("k", os.urandom(1 << 20))
        full = client.status().db_size
        revision = client.put("k", "v").header.revision
        client.compact(revision, physical=True)

        wait_until(lambda: client.status().db_size < full / 4, what="a smaller file", poll_s=0.5)
        assert client.get("k").value == b"v"


@pytest.fixture(scope="module")
def with_users(tmp_path_factory):
    """A node with users, a client address and a continuous backup."""
    folder = tmp_path_factory.mktemp("users")
    address = f"127.0.0.1:{free_ports(1)[0]}"
    flags = [f"--backup-target={folder / 'backup'}", "--bcrypt-cost=4", "--backup-interval=100ms"]
    options = {"client_address": address, "user": "root", "password": "pw"}
    with Node(folder / "data", flags=flags, **options) as node:
        node.client.user_add("root", "pw")
        node.client.user_grant_role("root", "root")
        node.client.auth_enable()
        node.client.put("k", "v")
        yield SimpleNamespace(node=node, address=address, folder=folder, flags=flags)


def test_kvstorectl_needs_a_user_and_its_snapshot_opens_as_a_node(with_users, data):
    endpoint = ("--endpoints", with_users.node.endpoint)
    assert "user name is empty" in ctl(*endpoint, "get", "k", code=1)
    snapshot = str(with_users.folder / "snapshot.db")
    ctl(*endpoint, "--user", "root:pw", "snapshot", "save", snapshot)
    ctl("snapshot", "restore", snapshot, "--data-dir", str(data))

    with Node(data, user="root", password="pw") as restored:
        assert restored.client.get("k").value == b"v"
        assert restored.client.auth_status().is_enabled


def test_the_continuous_backup_opens_as_a_node(with_users, data):
    revision = with_users.node.client.put("later", "v").header.revision

    def backed_up() -> int:
        with urllib.request.urlopen(f"http://{with_users.address}/metrics") as response:
            return float(
                re.search(r"^kvstore_backup_revision (.*)", response.read().decode(), re.MULTILINE)[
                    1
                ]
            )

    wait_until(lambda: backed_up() >= revision, what="the backup", poll_s=0.2)
    ctl("backup", "restore", str(with_users.folder / "backup"), "--data-dir", str(data))

    with Node(data, user="root", password="pw") as restored:
        assert restored.client.get("later").value == b"v"


@pytest.mark.etcd
def test_etcdctl_works_over_the_socket(with_users):
    command = [etcd_tool("etcdctl"), f"--endpoints={with_users.node.endpoint}", "--user=root:pw"]
    assert subprocess.check_output([*command, "get", "k"], text=True) == "k\nv\n"


def post(url: str, body: dict, **headers: str) -> dict:
    headers["Content-Type"] = "application/json"
    request = urllib.request.Request(url, json.dumps(body).encode(), headers)
    with urllib.request.urlopen(request) as response:
        return json.load(response)


def test_the_web_ui_is_served_at_the_client_address_but_not_to_other_sites(with_users):
    url = f"http://{with_users.address}"
    with urllib.request.urlopen(f"{url}/ui/") as page:
        assert b"<html" in page.read()
    login = (f"{url}/v3/auth/authenticate", {"name": "root", "password": "pw"})
    assert post(*login, Origin=url)["token"]
    with pytest.raises(urllib.error.HTTPError, match="403") as refused:
        post(*login, Origin="https://example.com")
    refused.value.close()


def test_kvstore_ui_shows_a_node_through_its_socket(with_users):
    with shown_by_kvstore_ui(with_users.node.endpoint) as page:
        url = page.removesuffix("/ui/")
        token = post(f"{url}/v3/auth/authenticate", {"name": "root", "password": "pw"})["token"]
        found = post(f"{url}/v3/kv/range", {"key": "aw=="}, Authorization=token)
    assert found["kvs"][0]["value"] == "dg=="


def test_mistakes_in_the_use_of_a_node_leave_nothing_running(tmp_path, monkeypatch):
    async def start_twice():
        async with AsyncNode(tmp_path) as node:
            with pytest.raises(RuntimeError, match="already been started"):
                await node.start()
            await node.client.put("k", "v")
            with pytest.raises(LeaveFailed, match="no cluster to leave"):
                await node.leave()

    asyncio.run(start_twice())
    with pytest.raises(InvalidOptions, match="give a path"):
        Node("")
    monkeypatch.setattr(os, "geteuid", lambda: tmp_path.stat().st_uid + 1)
    with pytest.raises(WrongDirectory, match="Run as that user"):
        Node(tmp_path)
    wait_until_nothing_runs(tmp_path)


def test_a_supervisor_that_cannot_start_says_why(tmp_path, monkeypatch):
    (tmp_path / "data" / "embed" / "supervisor.sock").mkdir(parents=True)
    with pytest.raises(StartFailed, match=r"cannot start a member .*supervisor\.sock"):
        Node(tmp_path / "data")
    (python := tmp_path / "python").write_text("#!/bin/sh\necho No module named kvstore\n")
    python.chmod(0o700)
    monkeypatch.setattr("sys.executable", str(python))
    with pytest.raises(StartFailed, match=f"{python}: No module named kvstore"):
        Node(tmp_path / "other")


def test_a_supervisor_outlives_callers_that_send_nonsense_or_leave(tmp_path):
    with Node(tmp_path) as node:
        pid, address = node.pid, RuntimeDirectory(tmp_path).socket_path(SUPERVISOR_SOCKET)
        for request in (b"", b"[]", b"{}", b'{"user": "gone", "purpose": "follow"}'):
            with socket.socket(socket.AF_UNIX) as caller:
                caller.connect(address)
                caller.shutdown(socket.SHUT_RD)
                caller.sendall(request)
        with Node(tmp_path) as second:
            assert second.pid == pid


def test_ttls_run_while_the_node_is_closed(tmp_path) -> None:
    with Node(tmp_path / "data") as node:
        node.client.put("long", "", ttl=600)
        lease = node.client.grant(2).lease_id
        node.client.put("short", "", lease=lease)
    time.sleep(2)
    with Node(tmp_path / "data") as node:
        assert node.client.time_to_live(lease).ttl_s <= 0
        wait_until(lambda: node.client.get("short") is None, what="the expiry to be applied")
        assert node.client.get("long") is not None
