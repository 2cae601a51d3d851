"""Where the S3 library sends requests, and what its errors show, with fake servers on loopback.

`tests/interop/test_s3_backup.py` has a real server.
"""

import json
import os
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from threading import Thread

import pytest

from kvstore.backup.errors import TargetFailed, TargetUnavailable
from kvstore.backup.location import Bucket, open_target, parse_location
from kvstore.backup.s3_target import S3Target
from kvstore.backup.target import Target

TOKEN = "session/token+" * 10
KEYS = {"AWS_ACCESS_KEY_ID": "dummy", "AWS_SECRET_ACCESS_KEY": "dummy-secret"}


class Fake(ThreadingHTTPServer):
    """Gives one response to all requests, and records their Authorization headers."""

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.url = f"http://127.0.0.1:{self.server_port}"
        self.status, self.body = 200, ""
        self.requests: list[str] = []
        self.methods: list[str] = []
        self.override: Callable[[Handler], int | None] = lambda _: None
        """Gives another status for some requests; 0 closes the connection instead."""


class Handler(BaseHTTPRequestHandler):
    server: Fake

    def do_GET(self) -> None:
        self.rfile.read(int(self.headers.get("Content-Length", 0)))
        self.server.requests.append(self.headers.get("Authorization", ""))
        body = self.server.body.encode()
        if self.path.endswith(("/token", "/security-credentials/")):
            body = b"name"
        self.server.methods.append(self.command)
        if (status := self.server.override(self)) == 0:
            return
        self.send_response(status or self.server.status)
        self.send_header("ETag", '"1"')
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def do_PUT(self) -> None:
        self.do_GET()

    def do_POST(self) -> None:
        self.do_GET()

    def do_DELETE(self) -> None:
        self.do_GET()

    @property
    def has_checksum(self) -> bool:
        return "x-amz-checksum-sha256" in self.headers


@contextmanager
def serving() -> Iterator[Fake]:
    with Fake() as server:
        thread = Thread(target=server.serve_forever, args=(0.01,))
        thread.start()
        try:
            yield server
        finally:
            server.shutdown()
            thread.join()


@pytest.fixture
def s3() -> Iterator[Fake]:
    with serving() as server:
        yield server


@pytest.fixture(autouse=True)
def metadata(monkeypatch: pytest.MonkeyPatch) -> Iterator[Fake]:
    """Stands in for the instance metadata service, in an environment without credentials."""
    for name in list(os.environ):
        if name.startswith("AWS_") or name.lower().endswith("_proxy"):
            monkeypatch.delenv(name)
    with serving() as server:
        monkeypatch.setenv("AWS_METADATA_ENDPOINT", server.url)
        role = {"AccessKeyId": "of-the-role", "SecretAccessKey": "secret", "Token": TOKEN}
        server.body = json.dumps({**role, "Expiration": "2999-01-01T00:00:00Z"})
        yield server


def set_all(monkeypatch: pytest.MonkeyPatch, variables: dict[str, str]) -> None:
    for name, value in variables.items():
        monkeypatch.setenv(name, value)


def test_a_url_names_bucket_prefix_endpoint_and_region(monkeypatch: pytest.MonkeyPatch) -> None:
    set_all(monkeypatch, KEYS)
    url = "s3://bucket/a/b/?endpoint=http://127.0.0.1:9&region=here"
    assert parse_location(url) == Bucket("bucket", "a/b", "http://127.0.0.1:9", "here")


@pytest.mark.parametrize(
    ("variables", "options", "cause"),
    [
        ({}, "", "no S3 credentials: .* instance-role=true"),
        ({"AWS_ACCESS_KEY_ID": "dummy"}, "", "set both .* AWS_SECRET_ACCESS_KEY"),
        ({"AWS_WEB_IDENTITY_TOKEN_FILE": "token"}, "", "set both .* AWS_ROLE_ARN"),
        ({"AWS_CONTAINER_CREDENTIALS_FULL_URI": "http://127.0.0.1:9"}, "", "_TOKEN_FILE"),
        ({**KEYS, "AWS_SESSION_TOKEN": "token\n"}, "", "AWS_SESSION_TOKEN has a space, a line"),
        ({"AWS_EC2_METADATA_DISABLED": "true"}, "?instance-role=true", "contradicts"),
    ],
)
def test_unusable_credentials_are_refused_before_any_request(
    monkeypatch: pytest.MonkeyPatch, variables: dict[str, str], options: str, cause: str
) -> None:
    set_all(monkeypatch, variables)
    with pytest.raises(ValueError, match=cause):
        parse_location(f"s3://bucket{options}")


def test_the_library_does_not_fall_back_to_the_metadata_service(s3: Fake, metadata: Fake) -> None:
    target = S3Target("bucket", "", endpoint=s3.url, region="", metadata_url="")
    with pytest.raises(TargetFailed, match="no-instance-role"):
        target.put("piece", b"")
    assert (metadata.requests, s3.requests) == ([], [])


def test_the_instance_role_is_used_on_request(s3: Fake, metadata: Fake) -> None:
    location = parse_location(f"s3://bucket?endpoint={s3.url}&instance-role=true")
    assert location == Bucket("bucket", "", s3.url, "", metadata.url)
    open_target(location).put("piece", b"")
    assert ["Credential=of-the-role/" in request for request in s3.requests] == [True]


@pytest.mark.parametrize("variable", ["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL", "AWS_ENDPOINT"])
def test_the_urls_endpoint_overrides_the_environments(
    monkeypatch: pytest.MonkeyPatch, s3: Fake, variable: str
) -> None:
    with serving() as other:
        set_all(monkeypatch, {**KEYS, variable: other.url})
        open_target(parse_location(f"s3://bucket?endpoint={s3.url}")).put("piece", b"")
        assert (len(s3.requests), len(other.requests)) == (1, 0)
        open_target(parse_location("s3://bucket")).put("piece", b"")
        assert (len(s3.requests), len(other.requests)) == (1, 1)


@pytest.mark.parametrize(
    ("status", "body", "cause"),
    [
        (
            400,
            '<?xml version="1.0"?>\n<Error><Code>ExpiredToken</Code><Message>It is old.</Message>'
            f"<Token-0>{TOKEN}</Token-0></Error>",
            "ExpiredToken: It is old.",
        ),
        (403, f"denied by a proxy; x-amz-security-token: {TOKEN}", "denied by a proxy"),
        (507, "<Error><Code>XMinioStorageFull</Code></Error>", "XMinioStorageFull"),
    ],
    ids=["expired", "echoed", "full"],
)
def test_an_error_names_file_and_cause_but_no_credentials(
    monkeypatch: pytest.MonkeyPatch, s3: Fake, status: int, body: str, cause: str
) -> None:
    set_all(monkeypatch, {**KEYS, "AWS_SESSION_TOKEN": TOKEN})
    s3.status, s3.body = status, body
    with pytest.raises(TargetFailed, match=f"^s3://bucket/piece: .*{cause}") as raised:
        open_target(parse_location(f"s3://bucket?endpoint={s3.url}")).put("piece", b"")
    assert TOKEN[:14] not in str(raised.value)


@pytest.fixture
def bucket(monkeypatch: pytest.MonkeyPatch, s3: Fake) -> Target:
    set_all(monkeypatch, KEYS)
    return open_target(parse_location(f"s3://bucket?endpoint={s3.url}"))


def test_uploads_have_a_checksum_unless_the_provider_rejects_it(s3: Fake, bucket: Target) -> None:
    def requests_for_two_uploads(*, wants_checksum: bool) -> int:
        s3.override = lambda request: None if request.has_checksum == wants_checksum else 400
        s3.methods.clear()
        bucket.put("first", b"content")
        bucket.put("second", b"content")
        return len(s3.methods)

    assert requests_for_two_uploads(wants_checksum=True) == 2
    assert requests_for_two_uploads(wants_checksum=False) == 3
    assert requests_for_two_uploads(wants_checksum=True) == 3


@pytest.mark.parametrize("status", [400, 404, 405, pytest.param(501, marks=pytest.mark.slow)])
def test_objects_are_deleted_singly_if_the_provider_has_no_bulk_delete(
    s3: Fake, bucket: Target, status: int
) -> None:
    s3.override = lambda request: status if request.command == "POST" else None
    bucket.delete(["a", "b"])
    assert (s3.methods[0], s3.methods.count("DELETE")) == ("POST", 2)
    s3.methods.clear()
    bucket.delete(["c"])
    assert s3.methods == ["DELETE"]


def test_a_missing_object_does_not_end_the_single_deletes(s3: Fake, bucket: Target) -> None:
    names, deleted = [f"{number:02}" for number in range(30)], set[str]()

    def respond(request: Handler) -> int | None:
        if request.command == "POST" or request.path.endswith("/00"):
            return 404
        deleted.add(request.path[-2:])
        return None

    s3.override = respond
    bucket.delete(names)
    assert sorted(deleted) == names[1:]


def test_a_delete_that_is_denied_in_both_forms_fails(s3: Fake, bucket: Target) -> None:
    s3.status = 403
    with pytest.raises(TargetFailed, match=r"POST .* 403 .* DELETE .* 403"):
        bucket.delete(["a"])


@pytest.mark.slow
@pytest.mark.parametrize(("status", "passes"), [(503, True), (429, True), (0, True), (403, False)])
def test_throttling_and_lost_connections_are_told_from_a_denial(
    s3: Fake, bucket: Target, status: int, *, passes: bool
) -> None:
    s3.override = lambda _: status
    with pytest.raises(TargetFailed) as raised:
        bucket.get("piece")
    assert isinstance(raised.value, TargetUnavailable) == passes
