"""The rate limit of log lines, and what lines do with the texts of clients."""

import json
import logging
from types import SimpleNamespace

import pytest

from kvstore.apply.command import OperationKind
from kvstore.apply.notices import NOTICED_KINDS, notice_of
from kvstore.backup.logged_requests import LoggedRequest
from kvstore.base.limited_log import LimitedLog, log_text
from kvstore.rpc.load.request_log import LARGE_BYTES, RequestLog
from kvstore.server.logs import ConsoleFormatter, JsonFormatter
from kvstore.wire.meters import Meter, Meters
from kvstore.wire.origin import NO_CONNECTION
from kvstore.wire.pb import rate_limits_pb2, rpc_pb2

RANGE, PUT, LOCK = "/etcdserverpb.KV/Range", "/etcdserverpb.KV/Put", "/v3lockpb.Lock/Lock"


def test_a_flood_of_one_kind_hides_no_other_and_is_counted(caplog):
    clock = SimpleNamespace(now=0.0)
    limit = LimitedLog(lambda: clock.now, burst=3, lines_per_s=1.0)

    assert sum(limit.admits("flood") for _ in range(100)) == 3
    assert limit.admits("alarm")
    clock.now = 2.0
    assert sum(limit.admits("flood") for _ in range(100)) == 2
    limit.tick()
    limit.summarize()

    assert [(line.kind, line.lines) for line in caplog.records] == [("flood", 195)]


@pytest.mark.parametrize(
    ("slow_s", "path", "sent_bytes", "expected"),
    [
        (None, RANGE, 0, ["request stats"] * 20),
        (0.3, RANGE, 0, ["request stats"] * 50),
        (0.0, RANGE, 0, []),
        (2.0, RANGE, LARGE_BYTES, ["large request"] * 20),
        (None, LOCK, 0, []),
        (0.3, LOCK, 0, ["request stats"] * 50),
    ],
)
def test_only_a_threshold_that_was_set_logs_every_slow_call(
    caplog, slow_s, path, sent_bytes, expected
):
    caplog.set_level(logging.INFO)
    meters = Meters(lambda: 1.0)
    RequestLog(meters, SimpleNamespace(of_meter=lambda meter: meter.origin.anonymous), slow_s)

    Meter(meters, path, NO_CONNECTION, {}).responded_each(
        [b"\n\x01k"] * 50, 0, [bytes(sent_bytes)] * 50, started_at=0.0
    )

    assert caplog.messages == expected


@pytest.mark.parametrize("formatter", [JsonFormatter(), ConsoleFormatter()])
def test_control_characters_stay_text(formatter):
    name = "a\n\x1b[2J\x7f\x9b\u202e\u2028é"

    line = formatter.format(logging.makeLogRecord({"msg": "m", "user": name}))

    assert line.replace("\t", "").isprintable()
    assert json.loads(line[line.index("{") :])["user"] == name


def test_long_and_binary_keys_are_shortened_and_escaped():
    assert log_text(b"\xff" + b"k" * 9999) == "\\xff" + "k" * 255 + "…"


def test_every_change_of_users_and_roles_is_noticed():
    kinds = {kind for kind in OperationKind if kind.name.startswith("AUTH_")}
    assert kinds - NOTICED_KINDS == {OperationKind.AUTH_ASSIGN_TOKEN}
    assert all(notice_of(1, "", kind, b"", b"") for kind in kinds & NOTICED_KINDS)


def test_a_notice_has_no_password():
    request = rpc_pb2.AuthUserAddRequest(name="ann", password="secret", hashedPassword="secret")
    notice = notice_of(7, "root", OperationKind.AUTH_USER_ADD, request.SerializeToString(), b"")
    assert notice.fields == {"user-name": "ann"}


def test_a_limit_is_described_by_the_rates_that_it_has():
    kind = OperationKind.AUTH_RATE_LIMIT
    limited, removed = (
        rate_limits_pb2.RateLimit(user="ann", bytes_per_second=rate).SerializeToString()
        for rate in (5, 0)
    )
    notices = [notice_of(1, "", kind, payload, b"") for payload in (limited, removed)]
    assert [(notice.message, notice.fields) for notice in notices] == [
        ("set a rate limit", {"user-name": "ann", "bytes/s": 5}),
        ("removed a rate limit", {"user-name": "ann"}),
    ]
    audited = [LoggedRequest("", kind, payload) for payload in (limited, removed)]
    assert [(request.name, request.subjects()[0].detail) for request in audited] == [
        ("limit set", "user ann, 5 bytes/s"),
        ("limit remove", "user ann"),
    ]


def test_an_unknown_alarm_or_permission_does_not_stop_the_apply():
    alarm = rpc_pb2.AlarmRequest(action=1, alarm=99).SerializeToString()
    grant = rpc_pb2.AuthRoleGrantPermissionRequest(perm={"permType": 99}).SerializeToString()
    kind = OperationKind.AUTH_ROLE_GRANT_PERMISSION

    assert notice_of(1, "", OperationKind.ALARM, alarm, b"raised").fields["alarm"] == 99
    assert notice_of(1, "", kind, grant, b"").fields["permission"] == 99
