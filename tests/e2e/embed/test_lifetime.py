"""The member runs exactly as long as some process uses it, whatever happens to each of them."""

import os
import shutil
import signal
import socket
import subprocess
import sys
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from kvstore.embed import Node
from kvstore.testing.waiting import wait_until
from tests.e2e.embed.processes import (
    application,
    children_of,
    members_of,
    opening,
    supervisors_of,
    wait_until_nothing_runs,
)

pytestmark = pytest.mark.slow

_KEEP_LOG = """
import logging
log = []
handler = logging.Handler()
handler.emit = lambda record: log.append(record.getMessage())
logging.getLogger("kvstore.embed").addHandler(handler)
logging.getLogger("kvstore.embed").setLevel("INFO")
"""
_READY = "ready to serve client requests"


def test_importing_loads_neither_the_server_nor_a_transport():
    code = "import sys, kvstore.embed; print(*sys.modules)"
    loaded = set(subprocess.check_output([sys.executable, "-c", code], text=True).split())
    heavy = {"asyncio", "cryptography", "google", "grpc", "kvstore.client", "kvstore.server", "ssl"}
    assert loaded & heavy == set()


def test_a_thread_with_blocked_signals_can_start_and_stop_a_member(data):
    def use() -> bytes:
        signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGTERM})
        with Node(data) as node:
            node.client.put("k", "v")
            status = Path(f"/proc/{node.pid}/status").read_text()
            assert "SigBlk:\t0000000000000000" in status
            return node.client.get("k").value

    with ThreadPoolExecutor(1) as pool:
        assert pool.submit(use).result() == b"v"


def test_the_application_keeps_its_signals_gc_and_sockets_and_its_member_after_ctrl_c(data):
    with application() as app:
        app.run("""
import gc, os, signal, socket
caught = []
for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
    signal.signal(number, lambda number, _: caught.append(number))
signal.signal(signal.SIGCHLD, signal.SIG_IGN)
def state():
    handlers = [signal.getsignal(number) for number in signal.valid_signals()]
    return handlers, signal.set_wakeup_fd(-1), gc.get_threshold(), gc.get_freeze_count()
ours, theirs = socket.socketpair()
theirs.set_inheritable(True)
before = state()
""")
        assert app.run(opening(data) + "result = state() == before") is True
        assert app.run("theirs.close(); result = ours.recv(1) == b''") is True
        assert children_of(app.process.pid) == {}
        running = members_of(data), supervisors_of(data)

        for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
            os.killpg(app.process.pid, number)

        assert app.run("node.client.put('k', 'v'); result = len(caught)") == 3
        assert (members_of(data), supervisors_of(data)) == running

        app.process.stdin.close()  # it exits without a `close`
        assert app.process.wait(60) == 0
        assert members_of(data) == []


def test_the_member_and_its_log_outlive_the_first_user_and_end_with_the_last(data):
    with application() as first, application() as second, application() as third:
        assert first.run(_KEEP_LOG + opening(data) + "node.client.put('k', 'v')") is None
        for app in (second, third):
            assert app.run(_KEEP_LOG + opening(data)) is None

        def times_ready(*apps) -> int:
            return sum(_READY in line for app in apps for line in app.run("result = log"))

        assert times_ready(first, second, third) == 1
        (member,) = members_of(data)

        first.kill()
        assert second.run("result = node.client.get('k').value.decode()") == "v"
        assert members_of(data) == [member]

        os.kill(member, signal.SIGKILL)
        wait_until(lambda: times_ready(second, third) == 1, what="a restart", poll_s=0.2)
        logged = second.run("result = log") + third.run("result = log")
        assert logged.count("the member was killed by signal 9: restarted it") == 1
        assert third.run("result = node.client.get('k').value.decode()") == "v"

        (member,), (supervisor,) = members_of(data), supervisors_of(data)
        os.kill(supervisor, signal.SIGKILL)
        wait_until(lambda: member not in members_of(data), what="its member to end", poll_s=0.1)
        wait_until(lambda: times_ready(second, third) == 2, what="a new one", poll_s=0.2)

        assert second.run("node.close()") is None
        assert third.run("result = node.client.get('k').value.decode()") == "v"
        third.kill()
        wait_until_nothing_runs(data)
        assert children_of(second.process.pid) == {}


def test_a_forked_process_keeps_the_member_after_its_parent_has_closed(data):
    with application() as app:
        result = app.run(
            opening(data)
            + """
import os, warnings
warnings.simplefilter("ignore", DeprecationWarning)  # for the fork of a process with threads
node.client.put("k", "parent")
wait, go = os.pipe()
if not (child := os.fork()):
    os.read(wait, 1)
    is_right = node.client.get("k").value == b"parent"
    node.close()
    os._exit(0 if is_right else 1)
node.close()
os.write(go, b"!")
result = os.waitpid(child, 0)[1]
"""
        )
        assert result == 0
        assert members_of(data) == []


def test_a_directory_that_is_removed_while_in_use_is_not_created_again(data, caplog):
    with Node(data):
        data.rename(data.with_name("gone"))
        shutil.rmtree(data.with_name("gone"), ignore_errors=True)  # the member may still write
        wait_until_nothing_runs(data)
        wait_until(lambda: "was removed while in use" in caplog.text, what="the error")
    assert not (data / "embed").exists()


@pytest.mark.parametrize(
    "patch",
    [
        "import gevent.monkey; gevent.monkey.patch_all(); from gevent import sleep, spawn",
        "import eventlet; eventlet.monkey_patch(); from eventlet import sleep, spawn",
    ],
    ids=["gevent", "eventlet"],
)
def test_other_greenlets_run_while_the_member_starts(data, patch):
    with application() as app:
        ticking = """
ticks = []
def tick():
    while True:
        ticks.append(sleep(0.01))
spawn(tick)
"""
        assert (
            app.run(f"import warnings; warnings.simplefilter('ignore')\n{patch}{ticking}") is None
        )
        assert app.run(opening(data) + "result = len(ticks)") > 5
        assert app.run("node.client.put('k', 'v'); node.close()") is None
        assert members_of(data) == []


_WSGI = """
from kvstore.embed import Node

node = Node("data")

def app(environ, start_response):
    count = node.client.put("requests", "").header.revision - 1
    start_response("200 OK", [])
    return [str(count).encode()]
"""
_GUNICORN_CONFIG = """
workers = 3
timeout = 120

def post_worker_init(worker):
    open(f"{worker.pid}.booted", "w").close()
"""


@pytest.mark.parametrize(
    "flags", [[], ["--preload"], ["--preload", "--worker-class=gevent"]], ids=" ".join
)
def test_gunicorns_workers_share_one_member_while_each_is_replaced(data, flags):
    folder = data.parent
    (folder / "web.py").write_text(_WSGI)
    (folder / "gunicorn.conf.py").write_text(_GUNICORN_CONFIG)

    def booted(count: int) -> list[int]:
        wait_until(lambda: len([*folder.glob("*.booted")]) == count, what="workers", timeout_s=120)
        return [int(file.stem) for file in folder.glob("*.booted")]

    with socket.create_server(("127.0.0.1", 0)) as listener:
        url = f"http://127.0.0.1:{listener.getsockname()[1]}"
        command = [sys.executable, "-m", "gunicorn", f"--bind=fd://{listener.fileno()}", *flags]
        server = subprocess.Popen([*command, "web:app"], cwd=folder, pass_fds=[listener.fileno()])
    try:
        first_workers = booted(3)
        (member,) = members_of(data)
        endings = (signal.SIGTERM, signal.SIGKILL, signal.SIGTERM)
        for count, (worker, ending) in enumerate(zip(first_workers, endings, strict=True), start=1):
            os.kill(worker, ending)
            booted(3 + count)
            with urllib.request.urlopen(url, timeout=120) as response:
                assert int(response.read()) == count
        assert members_of(data) == [member]
        workers = children_of(server.pid)
        assert len(workers) == 3
        assert "Z" not in workers.values()
        assert [child for worker in workers for child in children_of(worker)] == []
    finally:
        server.terminate()
        assert server.wait(120) == 0
