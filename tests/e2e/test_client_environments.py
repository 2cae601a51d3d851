"""The client where applications run: under gevent and eventlet, with DNS and short certificates."""

import asyncio
import shutil
import subprocess
import sys

import pytest

from kvstore.client import AsyncClient, Client, ConnectionFailed, Timing, Tls
from tests.e2e.test_tls import Member
from tests.support.clusters.process import READY_LINE
from tests.support.own_network import run_in_own_network
from tests.support.tls.files import TlsFiles

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def member(tmp_path_factory):
    files = TlsFiles(tmp_path_factory.mktemp("certificates"))
    member = Member(tmp_path_factory.mktemp("member"), files)
    yield member
    member.close()


def url(member):
    return f"https://127.0.0.1:{member.ports['client']}"


PATCHES = {
    "gevent": "from gevent import monkey; monkey.patch_all()",
    "eventlet": "import eventlet; eventlet.monkey_patch()",
}
CONNECT = """
import os, sys
from kvstore.client import Client, Tls
url, ca, certificate, key = sys.argv[1:]
client = Client(url, tls=Tls.from_files(ca=ca, certificate=certificate, key=key))
"""
FORK = """
client.get("used before the fork")
if child := os.fork():
    sys.exit(os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]))
"""
APPLICATION = """
import threading, time
key, value = f"green/{os.getpid()}", b"x" * 1_000_000
def work():
    with client.lock(key + "/lock", timeout=60):
        time.sleep(0.02)
        client.put(key, value)
with client.watch(key, timeout=60) as watch:
    workers = [threading.Thread(target=work) for _ in range(5)]
    for worker in workers:
        worker.start()
    events = iter(watch)
    assert [next(events).kv.value == value for _ in workers] == [True] * 5
    for worker in workers:
        worker.join()
client.close()
"""


@pytest.mark.parametrize("library", PATCHES)
@pytest.mark.parametrize("is_preloaded", [False, True])
def test_greenlets_share_a_client(member, library, is_preloaded):
    parts = [CONNECT, FORK, PATCHES[library]] if is_preloaded else [PATCHES[library], CONNECT]
    files = [member.files.path("ca"), *member.files.pair("client")]
    command = [sys.executable, "-c", "\n".join([*parts, APPLICATION]), url(member), *files]
    done = subprocess.run(command, capture_output=True, text=True, timeout=100, check=False)
    assert done.returncode == 0, done.stderr


@pytest.mark.parametrize("transport", ["grpcio", "socket", "asyncio"])
def test_a_client_connects_once_its_certificate_is_renewed(member, tmp_path, transport):
    def install(name):
        for source, target in zip(member.files.pair(name), ["c.pem", "k.pem"], strict=True):
            shutil.copy(source, tmp_path / target)

    install("expired")
    ca = member.files.path("ca")
    tls = Tls.from_files(ca=ca, certificate=tmp_path / "c.pem", key=tmp_path / "k.pem")
    timing = Timing(timeout_s=60, first_connect_timeout_s=0.2, connect_timeout_s=20)

    async def with_asyncio():
        async with AsyncClient(url(member), tls=tls, timing=timing) as client:
            with pytest.raises(ConnectionFailed):
                await client.get("k")
            install("client")
            return await client.within(59).get("k")

    if transport == "asyncio":
        assert asyncio.run(with_asyncio()) is None
        return
    with Client(url(member), tls=tls, timing=timing, use_grpcio=transport == "grpcio") as client:
        with pytest.raises(ConnectionFailed):
            client.get("k")
        install("client")
        assert client.within(59).get("k") is None


def test_a_watch_outlives_the_renewal_and_the_revocation_of_its_certificate(tmp_path):
    (tmp_path / "certificates").mkdir()
    files = TlsFiles(tmp_path / "certificates")
    member = Member(tmp_path / "member", files)
    old = files.make("app", "member", ["client.example"])
    certificate, key = files.pair("app")
    tls = Tls.from_files(ca=files.path("ca"), certificate=certificate, key=key)
    try:
        with (
            Client(url(member), tls=tls, timing=Timing(timeout_s=60)) as client,
            client.watch("k", timeout=60) as watch,
        ):
            client.put("k", "before")
            member.process.kill()
            files.make("app", "member", ["client.example"])
            files.revoke(old)
            member.process.start()
            member.process.wait_for_log(READY_LINE)
            client.get("k")
            client.put("k", "after")
            events = iter(watch)
            assert [next(events).kv.value, next(events).kv.value] == [b"before", b"after"]
    finally:
        member.close()


def test_a_name_that_does_not_resolve_fails_over_and_is_looked_up_again(tmp_path):
    (tmp_path / "application.py").write_text(
        """
import pytest
from kvstore.client import Client, ConnectionFailed

with Client(["db0.test:2379", "127.0.0.1:2379"]) as client:
    client.within(60).put("k", "v")
with Client("db0.test:2379") as client:
    with pytest.raises(ConnectionFailed, match="db0.test"):
        client.within(3).put("k", "lost")
    with open("/etc/hosts", "a") as hosts:
        print("127.0.0.1 db0.test", file=hosts)
    assert client.within(60).get("k").value == b"v"
"""
    )
    script = """
    echo "nameserver 127.0.0.1" > resolv.conf && mount --bind resolv.conf /etc/resolv.conf
    member --data-dir m > log 2>&1 &
    healthy http://127.0.0.1:2379
    "$PYTHON" application.py
    """
    run_in_own_network(tmp_path, script, hosts="127.0.0.1 localhost\n")
