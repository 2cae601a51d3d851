"""The blocking client, its recipes and plain sockets reach the simulated members."""

import base64
import contextlib
import http.server
import json
import select
import selectors
import socket
import threading
import time
import urllib.request

import pytest

from kvstore.client import Client, OutcomeUnknown
from kvstore.simulation import Fault, NotSimulated, simulate


def passes(test, plan=0, members=1):
    run = simulate(test, plan, members=members, detect_real_clocks=True)
    if run.error is not None:
        raise run.error
    assert simulate(test, plan, members=members).digest == run.digest
    return run


def post(endpoint, path, **body):
    request = urllib.request.Request(f"http://{endpoint}/v3/{path}", json.dumps(body).encode())
    with urllib.request.urlopen(request, timeout=5) as response:
        return json.load(response)


def encoded(text):
    return base64.b64encode(text.encode()).decode()


@pytest.mark.slow
@pytest.mark.parametrize(
    "plan", ["1", "2 lose_response@1.3/1 kill_member:leader@2.6/2", "3 power_cut@1.12/1"]
)
def test_all_recipes_work_and_replay(plan):
    def test(world):
        client, holders, taken = world.blocking_client(), [], []

        def hold():
            holders.append(1)
            time.sleep(1)
            assert holders.pop() and not holders  # noqa: PT018

        def job():
            client.gate("gate", ttl=60).wait()
            with client.lock("lock", ttl=60):
                hold()
            client.barrier("first", 2, ttl=60).wait()
            with client.semaphore("permits", 1, ttl=60):
                hold()
            client.barrier("second", 2, ttl=60).wait()
            with client.read_write_lock("shared", ttl=60).write():
                hold()
            election = client.election("leader", ttl=60)
            election.campaign("me")
            election.resign()
            client.counter("state/count").add(2)
            client.transact(lambda tx: tx.put("state/log", (tx.get("state/log") or b"") + b"x"))
            with client.queue("work", ttl=60).get() as item:
                taken.append(item.value)

        for value in "ab":
            client.queue("work").put(value)
        with client.cache("state/") as cache:
            world.run(job, job)
            cache.catch_up()
            assert len(cache) == 2
        assert world.contents("state/") == {b"state/count": b"4", b"state/log": b"xx"}
        assert sorted(taken) == [b"a", b"b"]

    run = passes(test, plan, members=3)
    assert str(run.plan) == plan


@pytest.mark.slow
@pytest.mark.parametrize("fault", [Fault.PAUSE_WORKER, Fault.DISCONNECT_WORKER, Fault.KILL_WORKER])
def test_a_lease_is_renewed_until_a_fault_hits_its_worker(fault):
    def test(world):
        def job():
            with Client(world.endpoints) as client, client.lease(5) as lease:
                client.put("alive", "", lease=lease.lease_id)
                threading.Event().wait()

        worker = world.start(job)
        time.sleep(12)
        assert world.contents("alive")
        world.inject(fault, duration=60, worker=worker)
        time.sleep(8)
        assert not world.contents("alive")

    passes(test)


def test_a_response_to_the_blocking_client_is_lost():
    def test(world):
        def job():
            with pytest.raises(OutcomeUnknown):
                world.blocking_client().put("k", "v")

        world.run(job)
        assert world.contents() == {b"k": b"v"}

    (trigger,) = passes(test, "0 lose_response@1.1/1").triggers
    assert str(trigger.entry.site).startswith("Put at test_blocking_clients.py:")


@pytest.mark.parametrize(
    ("fault", "is_applied"),
    [("lose_request", False), ("lose_response", True), ("delay_request", True)],
)
def test_a_request_to_the_gateway_suffers_faults(fault, is_applied):
    def test(world):
        def job():
            with pytest.raises(urllib.error.HTTPError, match="503") as raised:
                post(world.endpoints[0], "kv/put", key=encoded("k"), value=encoded("v"))
            raised.value.close()

        world.run(job)
        assert bool(world.contents()) == is_applied

    run = passes(test, f"0 {fault}@1.1/1")
    (entry,) = (entry for entry in run.timeline if "put 'k' = 'v'" in str(entry))
    assert entry.actor == "w1.1"
    assert str(entry.site).startswith("Put at test_blocking_clients.py:")


def test_users_work_and_tls_is_ignored():
    def test(world):
        admin = world.blocking_client()
        admin.user_add("root", "secret")
        admin.role_add("root")
        admin.user_grant_role("root", "root")
        admin.auth_enable()
        Client(f"https://{world.endpoints[0]}", user="root", password="secret").put("k", "v")
        with pytest.raises(urllib.error.HTTPError, match="400") as raised:
            post(world.endpoints[0], "kv/range", key=encoded("k"))
        raised.value.close()

    assert simulate(test, members=1).error is None


def test_members_advertise_their_urls_from_the_start():
    def test(world):
        members = post(world.endpoints[0], "cluster/member/list")["members"]
        assert [member["clientURLs"] for member in members] == [
            [f"http://{endpoint}"] for endpoint in world.endpoints
        ]
        with urllib.request.urlopen(f"http://{world.endpoints[1]}/health") as response:
            assert json.load(response)["health"] == "true"

    passes(test, members=3)


def test_a_worker_serves_http_to_another():
    class Handler(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            self.send_response(200)
            self.end_headers()
            self.wfile.write(b"hello")

        def log_message(self, *_):
            pass

    def test(world):
        server = world.start(
            lambda: http.server.ThreadingHTTPServer(("web", 80), Handler).serve_forever()
        )
        time.sleep(1)
        with urllib.request.urlopen("http://web/") as response:
            assert response.read() == b"hello"
        server.stop()
        with pytest.raises(ConnectionRefusedError):
            socket.create_connection(("web", 80))

    passes(test)


def test_sockets_time_out_and_can_be_polled():
    def test(world):
        near, far = socket.socketpair()
        near.settimeout(3)
        with pytest.raises(TimeoutError):
            near.recv(1)
        assert select.select([near], [far], [], 1) == ([], [far], [])
        threading.Timer(4, far.sendall, [b"ab"]).start()
        with selectors.DefaultSelector() as selector:
            selector.register(near, selectors.EVENT_READ)
            assert not selector.select(1)
            assert selector.select()
        far.close()
        assert [near.recv(1, socket.MSG_PEEK), near.recv(5), near.recv(5)] == [b"a", b"ab", b""]
        with pytest.raises(OSError, match="Bad file descriptor"):
            far.send(b"x")

    passes(test)


def test_a_socket_does_not_reach_a_real_server():
    with socket.create_server(("127.0.0.1", 0)) as server:
        address = server.getsockname()

        def test(world):
            with contextlib.suppress(Exception):
                socket.create_connection(address)

        error = simulate(test, members=1).error
        assert not select.select([server], [], [], 0)[0]
    assert isinstance(error, NotSimulated)
    assert f"called at {__file__}:" in str(error)
