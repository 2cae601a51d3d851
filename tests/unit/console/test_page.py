"""Serving the web UI's files, and its Host and Origin checks."""

import re
from pathlib import Path

import pytest

from kvstore.console.page import Page
from kvstore.console.site import Site
from kvstore.wire.http import Body, BodyEvents, HttpRequest, HttpResponse, Respond

FILES = Path(__file__).resolve().parents[3] / "kvstore" / "console" / "page"


class Responder:
    is_open = True
    response: HttpResponse

    def __call__(self, response: HttpResponse) -> None:
        self.response = response

    def begin(self, head: HttpResponse, events: BodyEvents) -> Body:
        raise NotImplementedError


def elsewhere(_: HttpRequest, respond: Respond) -> None:
    respond(HttpResponse(status=418))


def get(path: str, method: str = "GET", *, site: bool = False, **headers: str) -> HttpResponse:
    handle = Site(elsewhere, ("localhost",)) if site else Page(elsewhere)
    respond = Responder()
    named = {name.replace("_", "-"): value for name, value in headers.items()}
    handle(HttpRequest(method=method, path=path, query="", headers=named, body=b""), respond)
    return respond.response


def test_the_content_security_policy_allows_only_the_same_origin() -> None:
    policy = get("/ui/").headers["content-security-policy"]
    assert "default-src 'none'" in policy
    assert "unsafe" not in policy
    assert not re.search(r"https?:", policy)


def test_no_file_loads_remote_resources_or_writes_raw_html() -> None:
    for file in FILES.iterdir():
        text = file.read_text().replace("http://www.w3.org/2000/svg", "")
        assert not re.search(r"(src|href|url\(|import|fetch).{0,4}https?://", text), file.name
        assert not re.search(r"innerHTML|outerHTML|insertAdjacentHTML|eval\(|document\.write", text)


def test_every_module_that_a_module_imports_is_served() -> None:
    for file in FILES.glob("*.js"):
        for name in re.findall(r'from "\./(.+?)"', file.read_text()):
            assert get(f"/ui/{name}").status == 200, f"{file.name} imports {name}"


def test_a_matching_etag_gets_304() -> None:
    first = get("/ui/main.js")
    assert first.content_type.startswith("text/javascript")
    assert get("/ui/main.js", if_none_match=first.headers["etag"]).status == 304


@pytest.mark.parametrize(
    ("path", "method", "status"),
    [
        ("/ui", "GET", 308),
        ("/ui/", "POST", 405),
        ("/ui/../page.py", "GET", 404),
        ("/ui/nothing.js", "GET", 404),
        ("/uin", "GET", 418),
        ("/health", "GET", 418),
    ],
)
def test_other_requests_are_rejected_or_delegated(path: str, method: str, status: int) -> None:
    assert get(path, method).status == status


@pytest.mark.parametrize(
    ("headers", "status"),
    [
        ({"host": "localhost:8379"}, 418),
        ({"host": "localhost:8379", "origin": "http://localhost:8379"}, 418),
        ({"host": "localhost:8379", "origin": "http://evil.example"}, 403),
        ({"host": "localhost:8379", "origin": "null"}, 403),
        ({"host": "evil.example"}, 421),
    ],
)
def test_cross_site_requests_do_not_reach_the_cluster(headers: dict[str, str], status: int) -> None:
    assert get("/v3/kv/put", "POST", site=True, **headers).status == status
