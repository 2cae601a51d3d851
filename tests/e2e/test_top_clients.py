"""Who causes the load: the RPC, `top --clients`, the web UI and the default log of real members."""

import contextlib
import http.client
import json
import os
import re
import socket
import sys

import pytest

from kvstore.client import AuthenticationFailed, Client, PermissionDenied, RpcError, Tls, prefix
from tests.support.clusters.process import KVSTORED, ClusterProcess, wait_until
from tests.support.tls.files import GOOD_HOST, TlsFiles
from tests.support.tools import browser as browsers
from tests.support.tools.commands import ctl
from tests.support.tools.terminal import Terminal

pytestmark = pytest.mark.slow

TIMEOUT_S = 60
NOISY = "<img src=x onerror=alert(1)>\x1b[2J\u202e"
FOLDER = "/<b>shop\x1b[0m/"
PASSWORD = "a-secret-password"
VALUE = "a-secret-value"


@pytest.fixture(scope="module")
def tls(tmp_path_factory):
    return TlsFiles(tmp_path_factory.mktemp("tls"))


@pytest.fixture(scope="module")
def cluster(tls):
    """Three members with users. NOISY has listed 2 MB again and again, on two of them."""
    with ClusterProcess(KVSTORED, 3, flags=["--enable-ui", "--bcrypt-cost=4"], tls=tls) as cluster:
        with Client(cluster.endpoints[0]) as admin:
            for name in ("root", NOISY, "polite", "client"):
                admin.user_add(name, PASSWORD)
            admin.role_add("all")
            admin.role_grant_permission("all", prefix("/"), "readwrite")
            for name, role in (
                ("root", "root"),
                (NOISY, "all"),
                ("polite", "all"),
                ("client", "all"),
            ):
                admin.user_grant_role(name, role)
            for number in range(20):
                admin.put(f"{FOLDER}{number}", VALUE * 7000)
            admin.auth_enable()
        for endpoint in cluster.endpoints[:2] * 2:
            with Client(endpoint, user=NOISY, password=PASSWORD, use_grpcio=False) as noisy:
                for _ in range(5):
                    noisy.range(prefix(FOLDER))
        yield cluster


def as_user(cluster, user, member=2):
    return Client(cluster.endpoints[member], user=user, password=PASSWORD)


def load_of(cluster, user):
    with as_user(cluster, "root") as root:
        (found,) = [client for client in root.top_clients().clients if client.user == user]
    return found


def root_flags(cluster):
    return ["--endpoints", cluster.endpoints[2], "--user", f"root:{PASSWORD}"]


def logged(member, message):
    lines = [json.loads(line) for line in member.log().splitlines() if line.startswith("{")]
    return [line for line in lines if line["msg"] == message]


def post(connection, path, body, token=""):
    connection.request("POST", path, json.dumps(body), {"authorization": token} if token else {})
    return json.load(connection.getresponse())


def test_a_user_is_one_client_on_all_members_connections_and_tokens(cluster):
    noisy = load_of(cluster, NOISY)

    assert (noisy.host, len(noisy.connections)) == ("127.0.0.1", 4)
    assert (noisy.load.total_requests, noisy.load.method) == (24, "Range"), "with four logins"
    assert noisy.load.prefix == FOLDER.encode()
    assert noisy.load.total_loop_s > 0
    assert noisy.load.total_sent_bytes == pytest.approx(20 * 20 * 7000 * len(VALUE), rel=0.01)


def test_only_root_may_ask(cluster):
    with as_user(cluster, "polite") as polite, pytest.raises(PermissionDenied):
        polite.top_clients()
    with Client(cluster.endpoints[0]) as anonymous, pytest.raises(RpcError, match="name is empty"):
        anonymous.top_clients()


def test_watchers_and_their_events_count_until_they_end(cluster):
    with (
        as_user(cluster, "polite", 0) as polite,
        as_user(cluster, "root") as root,
        polite.watch(prefix("/events/")) as events,
        polite.watch("/other"),
    ):
        before = load_of(cluster, "polite").load
        root.put("/events/1", "x" * 50_000)
        next(events)
        after = load_of(cluster, "polite").load
    assert before.watchers == 2
    assert after.total_sent_bytes - before.total_sent_bytes >= 50_000
    wait_until(lambda: not load_of(cluster, "polite").load.watchers, TIMEOUT_S, "watchers remain")


def test_a_certificate_names_its_client(cluster, tls):
    tls.make("named", "client", [GOOD_HOST])
    cert, key = tls.pair("named")
    files = Tls.from_files(ca=tls.path("ca"), certificate=cert, key=key)
    with Client(cluster.members[0].secured_endpoint, tls=files) as client:
        client.put("/by-certificate", "1")
    assert load_of(cluster, "client").load.prefix == b"/by-certificate"


def test_a_gateway_client_has_its_own_address_and_pays_for_its_lock(cluster):
    with as_user(cluster, "root") as root:
        root.user_add("json", PASSWORD)
        root.user_grant_role("json", "all")
    with contextlib.closing(http.client.HTTPConnection(cluster.endpoints[0])) as connection:
        login = {"name": "json", "password": PASSWORD}
        token = post(connection, "/v3/auth/authenticate", login)["token"]
        connection.close()  # the next request opens another
        assert "key" in post(connection, "/v3/lock/lock", {"name": "L2xvY2s="}, token)
        port = connection.sock.getsockname()[1]

    found = load_of(cluster, "json")

    locking = found.connections[f"127.0.0.1:{port}"]
    assert (locking.total_requests, locking.method, locking.prefix) == (1, "Lock", b"/lock")
    assert sorted(load.method for load in found.connections.values()) == ["Authenticate", "Lock"]


def test_the_command_prints_text_and_json(cluster):
    table = ctl(*root_flags(cluster), "top", "--clients", "--connections")
    document = ctl(*root_flags(cluster), "top", "--clients", "-w", "json")

    (row,) = [line for line in table.splitlines() if line.startswith("<img")]
    assert row.startswith("<img src=x onerror=alert(1)>\\x1b[2J\\xe2\\x80\\xae\t127.0.0.1\t")
    assert re.search(r"\t24\tRange \d+%\t/<b>shop\\x1b\[0m/ ", row)
    assert "↳ 127.0.0.1:" in table
    assert document.strip().isprintable()
    assert json.loads(document)["members"] == ["m0", "m1", "m2"]
    assert NOISY in [client["user"] for client in json.loads(document)["clients"]]


def test_the_log_names_clients_and_changes_but_no_secret(cluster):
    first = cluster.members[0]
    for user, password in (("polite", f"{PASSWORD}?"), (PASSWORD, "polite")):
        with (
            Client(first.endpoint, user=user, password=password) as guesser,
            pytest.raises(AuthenticationFailed),
        ):
            guesser.get("/k")
    with contextlib.closing(http.client.HTTPConnection(first.endpoint)) as connection:
        for _ in range(60):
            post(connection, "/v3/kv/range", {"key": "Lw=="}, "a-secret-token.1")
        address = f"127.0.0.1:{connection.sock.getsockname()[1]}"
    with as_user(cluster, "root") as root:
        root.user_add("second-admin", PASSWORD)
        root.user_grant_role("second-admin", "root")

    for member in cluster.members:
        member.wait_for_log('"user-name":"second-admin","role-name":"root"')
        assert logged(member, "granted a role")[-1]["by"] == "root"
        assert "a-secret" not in member.log()
        assert member.log().replace("\n", "").isprintable()
    lists = logged(first, "large request") + logged(first, "request stats")
    listed = next(line for line in lists if line.get("user") == NOISY)
    assert (listed["key"], listed["range end"]) == (FOLDER, FOLDER[:-1] + "0")
    assert listed["response size"] > 1_900_000
    assert logged(first, "refused a login")[0]["remote"].startswith("127.0.0.1:")
    assert {line["user"] for line in logged(first, "refused a login")} == {
        "polite",
        "(no such user)",
    }
    assert {line["remote"] for line in logged(first, "invalid auth token")} == {address}


@browsers.needs_chromium
def test_the_web_ui_shows_clients_as_text_and_only_to_root(cluster):
    with browsers.browser(is_root=os.geteuid() == 0) as browser:
        visits = {}
        for user in ("polite", "root"):
            url = f"http://{cluster.endpoints[2]}/ui/#/clients"
            visits[user] = visit = browsers.Visit(browser.new_context(), url)
            visit.page.locator("dialog input").first.fill(user)
            visit.page.locator("dialog input[type=password]").fill(PASSWORD)
            visit.page.keyboard.press("Enter")
        visits["polite"].sees("requires the root role")
        visit.sees("<img src=x onerror=alert(1)>\\u001b[2J\\u202e", at="table")
        visit.sees("/<b>shop\\x1b[0m/", at="tr:has-text('<img')")
        before = visit.page.locator("tbody tr").count()
        visit.page.get_by_label("Show all connections").check()
        assert visit.page.locator("tbody tr").count() >= before + 4
        assert visit.page.locator("table img, table b").count() == 0
        cluster.members[1].pause()
        try:
            visit.sees("The clients of m1 are missing")
        finally:
            cluster.members[1].resume()
        assert visit.errors == []


def test_members_that_are_down_or_too_old_are_named_even_without_a_quorum():
    with ClusterProcess(KVSTORED, 3, flags=["--cluster-version-max=3"]) as cluster:
        first, old, down = cluster.members
        down.kill()
        command = [sys.executable, "-m", "kvstore.cli.umbrella", "top", "--clients"]
        with Terminal([*command, "--endpoints", first.endpoint], size=(30, 160)) as person:
            person.wait_for("m1 are missing: it runs an older release")
            person.wait_for("m2 are missing: it is down")
            old.kill()
            person.wait_for("m1 are missing: it is down")
            person.type("q")
            assert person.ended() == 0


def test_programs_without_a_user_differ_by_port_and_unix_process(tmp_path):
    path = tmp_path / "client.sock"
    cluster = ClusterProcess(KVSTORED)
    (member,) = cluster.members
    with contextlib.closing(cluster):
        member.start_with(f"--listen-client-urls=http://{member.endpoint},unix://{path}")
        member.wait_for_log("ready to serve")
        for number, endpoint in enumerate([member.endpoint] * 3 + [f"unix://{path}"] * 2):
            # grpcio would share a connection with the previous client, while that is closing.
            with Client(endpoint, use_grpcio=False) as program:
                program.put(f"/program{number}", "1")
        with Client(member.endpoint) as client:
            hosts = {found.host: found for found in client.top_clients().clients}

    keys = {load.prefix for load in hosts["127.0.0.1"].connections.values()}
    assert keys >= {b"/program0", b"/program1", b"/program2"}
    unix = f"unix:{os.getpid()}" if hasattr(socket, "SO_PEERCRED") else "unix"
    assert hosts[unix].load.total_requests == 4, "each asks for a ticket, and puts"


def test_a_restart_repeats_no_change_but_names_the_active_alarm():
    with ClusterProcess(KVSTORED, flags=["--quota-backend-bytes=500000"]) as cluster:
        (member,) = cluster.members
        with Client(member.endpoint) as client:
            client.role_add("before")
            with pytest.raises(RpcError, match="space exceeded"):
                client.put("big", "x" * 600_000)
        member.wait_for_log('"msg":"raised an alarm","alarm":"NOSPACE"')
        member.kill()
        member.start()
        member.wait_for_log('"msg":"an alarm is active","alarm":"NOSPACE"')
        with Client(member.endpoint) as client:
            client.user_add("root", "secret")
            client.user_grant_role("root", "root")
            client.auth_enable()
        ctl("--endpoints", member.endpoint, "--user=root:secret", "alarm", "disarm")
        member.wait_for_log('"msg":"cleared an alarm"')
        (cleared,) = (line for line in member.log().splitlines() if "cleared an alarm" in line)
        assert '"by":"root"' in cleared

        assert "added a role" not in member.log()
        assert "raised an alarm" not in member.log()
