"""Which HTTP requests each port serves, by their origin and host."""

import pytest

from kvstore.server import http_guards
from kvstore.server.config.settings import load
from kvstore.wire.http import HttpRequest, HttpResponse, Respond
from tests.unit.rpc.test_host_whitelist import FakeRespond

STRICT = ["--same-origin-only", "--host-whitelist=localhost,::1"]
OTHER = "http://other.example"


def statuses(flags: list[str], method: str, headers: dict[str, str]) -> list[int]:
    """Return the status on the client, metrics and peer ports."""

    def handle(_: HttpRequest, respond: Respond) -> None:
        respond(HttpResponse(status=200))

    listen = load(flags, {}).listen
    headers = {"host": "localhost:9", **headers}
    request = HttpRequest(method=method, path="/version", query="", headers=headers, body=b"")
    found = []
    for wrap in (http_guards.for_clients, http_guards.for_metrics):
        respond = FakeRespond()
        wrap(handle, listen)(request, respond)
        found.append(respond.status)
    guard = http_guards.for_peers(listen)
    refusal = None if guard is None else guard(request)
    return [*found, 200 if refusal is None else refusal.status]


@pytest.mark.parametrize(
    ("method", "headers", "status"),
    [
        ("POST", {}, 200),
        ("POST", {"host": "LocalHost"}, 200),
        ("POST", {"host": "[::1]:9", "origin": "http://[::1]:9"}, 200),
        ("POST", {"origin": "http://localhost:9"}, 200),
        ("POST", {"origin": "https://proxy.example", "sec-fetch-site": "same-origin"}, 200),
        ("GET", {"sec-fetch-site": "none", "sec-fetch-dest": "document"}, 200),
        ("GET", {"sec-fetch-site": "cross-site", "sec-fetch-dest": "document"}, 200),
        ("GET", {"sec-fetch-site": "cross-site", "sec-fetch-dest": "script"}, 403),
        ("GET", {"sec-fetch-site": "same-site", "sec-fetch-dest": "iframe"}, 403),
        ("POST", {"sec-fetch-site": "cross-site", "sec-fetch-dest": "document"}, 403),
        ("POST", {"origin": OTHER}, 403),
        ("POST", {"origin": "http://localhost:8"}, 403),
        ("POST", {"origin": "null"}, 403),
        ("OPTIONS", {"origin": OTHER}, 403),
        ("GET", {"host": "other.example:9", "sec-fetch-site": "same-origin"}, 421),
    ],
)
def test_same_origin_only_guards_every_port(
    method: str, headers: dict[str, str], status: int
) -> None:
    assert statuses(STRICT, method, headers) == [status] * 3
    assert statuses([], method, headers) == [200] * 3, "the defaults are etcd's"


@pytest.mark.parametrize(("cors", "status"), [(OTHER, 200), ("*", 200), ("http://a", 403)])
def test_cors_lists_the_exceptions(cors: str, status: int) -> None:
    assert statuses([*STRICT, f"--cors={cors}"], "POST", {"origin": OTHER}) == [status] * 3


def test_etcds_flags_alone_behave_as_in_etcd() -> None:
    flags = ["--cors=http://a", "--host-whitelist=localhost"]
    assert statuses(flags, "POST", {"origin": OTHER}) == [200, 200, 200]
    assert statuses(flags, "GET", {"host": "other.example"}) == [421, 200, 200]
