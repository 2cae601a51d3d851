"""The cluster's overview, from a member and from `kvstore ui`, while members fail."""

import json
import os
import socketserver
import threading
import urllib.error
import urllib.request
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

import pytest

from kvstore.base.ids import ClusterId
from kvstore.raft.consensus import Membership
from kvstore.transport.discovery import ClusterDescription
from kvstore.transport.session import DESCRIBE_REQUEST, DESCRIPTION_KIND, control_frame
from tests.support.clusters.process import KVSTORED, ClusterProcess, MemberProcess, wait_until
from tests.support.tls.files import TlsFiles
from tests.support.tools import browser as browsers
from tests.support.tools.console import shown_by_kvstore_ui

pytestmark = pytest.mark.slow

TIMEOUT_S = 60


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ClusterProcess]:
    """Three members whose peer ports require certificates."""
    flags = ["--enable-ui", "--ui-cluster-name=shop", "--bcrypt-cost=4", "--same-origin-only"]
    tls = TlsFiles(tmp_path_factory.mktemp("tls"))
    with ClusterProcess(KVSTORED, 3, flags=flags, tls=tls) as cluster:
        yield cluster


def post(base: str, path: str, body: object = None, token: str = "") -> Any:
    headers = {"authorization": token} if token else {}
    request = urllib.request.Request(base + path, json.dumps(body or {}).encode(), headers)
    with urllib.request.urlopen(request, timeout=TIMEOUT_S) as response:
        return json.load(response)


def with_status(base: str, token: str = "") -> set[str]:
    members = post(base, "/cluster/overview", token=token)["members"]
    assert len(members) == 3
    return {member["name"] for member in members if member["status"]}


def sees(base: str, names: set[str], token: str = "") -> None:
    wait_until(lambda: with_status(base, token) == names, TIMEOUT_S, f"{base} never showed {names}")


@contextmanager
def frozen(member: MemberProcess) -> Iterator[None]:
    member.pause()
    try:
        yield
    finally:
        member.resume()


def test_every_member_reports_the_status_of_all(cluster: ClusterProcess) -> None:
    for endpoint in cluster.endpoints:
        sees(f"http://{endpoint}", {"m0", "m1", "m2"})


def test_kvstore_ui_finds_the_members_that_it_was_not_given(cluster: ClusterProcess) -> None:
    with shown_by_kvstore_ui(cluster.endpoints[1]) as url:
        sees(url.removesuffix("/ui/"), {"m0", "m1", "m2"})


@browsers.needs_chromium
def test_a_frozen_member_is_shown_as_such_and_the_page_stays(cluster: ClusterProcess) -> None:
    with (
        shown_by_kvstore_ui(",".join(cluster.endpoints)) as relayed,
        browsers.browser(is_root=os.geteuid() == 0) as browser,
    ):
        urls = [relayed, *(f"http://{endpoint}/ui/" for endpoint in cluster.endpoints[:2])]
        visits = [browsers.Visit(browser.new_context(), f"{url}#/cluster") for url in urls]
        by_relay, by_frozen, by_other = visits
        for visit in visits:
            visit.sees("3 of 3 healthy", at="#health")
        by_other.sees("shop", at="#health")
        with frozen(cluster.members[0]):
            for visit in (by_relay, by_other):
                visit.sees("2 of 3 healthy", at="#health")
                visit.sees("unreachable", at="tr:has-text('m0')")
                names = visit.page.locator("[aria-label=Members] td:first-child").all_inner_texts()
                assert names == ["m0", "m1", "m2"]
            by_relay.sees("Puts", at="figure")
            by_frozen.sees("The server is not responding")
            by_frozen.sees("last known state")
            by_frozen.sees("m2", at="table")
        for visit in visits:
            visit.sees("3 of 3 healthy", at="#health")
            assert visit.errors == []


def test_a_dead_member_is_reported_with_the_reason(cluster: ClusterProcess) -> None:
    base = f"http://{cluster.endpoints[0]}"
    cluster.members[2].kill()
    try:
        sees(base, {"m0", "m1"})
        (dead,) = [
            member for member in post(base, "/cluster/overview")["members"] if not member["status"]
        ]
        assert (dead["isResponding"], dead["problem"]) == (False, "connection refused")
    finally:
        cluster.members[2].start()
        cluster.wait_until_healthy()


def test_an_older_member_counts_as_responding_and_gets_one_http_request() -> None:
    requests: list[bytes] = []

    class OlderMember(socketserver.BaseRequestHandler):
        """The peer port of 0.1: it describes the cluster, and closes other connections."""

        def handle(self) -> None:
            requests.append(data := self.request.recv(4096))
            if data.startswith(control_frame(DESCRIBE_REQUEST)):
                description = ClusterDescription(cluster_id, Membership()).encode()
                self.request.sendall(control_frame(bytes([DESCRIPTION_KIND]) + description))

    with (
        ClusterProcess(KVSTORED, flags=["--enable-ui"]) as cluster,
        socketserver.ThreadingTCPServer(("127.0.0.1", 0), OlderMember) as older,
    ):
        base = f"http://{cluster.endpoints[0]}"
        cluster_id = ClusterId(int(post(base, "/v3/maintenance/status")["header"]["cluster_id"]))
        threading.Thread(target=older.serve_forever, daemon=True).start()
        try:
            url = f"http://127.0.0.1:{older.server_address[1]}"
            post(base, "/v3/cluster/member/add", {"peerURLs": [url], "isLearner": True})
            for _ in range(2):
                members = post(base, "/cluster/overview")["members"]
                (found,) = [member for member in members if member["peerURLs"] == [url]]
                assert (found["isResponding"], found["status"]) == (True, None)
            assert sum(data.startswith(b"GET") for data in requests) == 1
            cluster_id = ClusterId(cluster_id ^ 1)
            members = post(base, "/cluster/overview")["members"]
            (found,) = [member for member in members if member["peerURLs"] == [url]]
            assert found["problem"] == f"another cluster responds at {url}"
        finally:
            older.shutdown()


def test_the_overview_needs_the_same_authorization_as_status(cluster: ClusterProcess) -> None:
    base = f"http://{cluster.endpoints[0]}"
    post(base, "/v3/auth/user/add", {"name": "root", "password": "pw"})
    post(base, "/v3/auth/user/add", {"name": "ann", "password": "pw"})
    post(base, "/v3/auth/user/grant", {"user": "root", "role": "root"})
    post(base, "/v3/auth/enable")

    def token_of(name: str) -> str:
        return str(post(base, "/v3/auth/authenticate", {"name": name, "password": "pw"})["token"])

    try:
        with shown_by_kvstore_ui(cluster.endpoints[0]) as url:
            for server in (base, url.removesuffix("/ui/")):
                for token, text in (("", "user name is empty"), ("x.1", "invalid auth token")):
                    with pytest.raises(urllib.error.HTTPError) as refused:
                        post(server, "/cluster/overview", token=token)
                    with refused.value as response:
                        assert text in response.read().decode()
                sees(server, {"m0", "m1", "m2"}, token_of("ann"))
    finally:
        post(base, "/v3/auth/disable", token=token_of("root"))
