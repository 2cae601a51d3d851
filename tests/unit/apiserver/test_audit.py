"""Audit policies select as kube-apiserver's do, and the log is rotated without losing a line."""

import gzip
import json
from pathlib import Path
from typing import Any

import pytest

from kvstore_kube.apiserver.authorization.rbac import Action
from kvstore_kube.apiserver.config_files import InvalidFile
from kvstore_kube.apiserver.filters.audit_file import AuditFile, Rotation
from kvstore_kube.apiserver.filters.audit_policy import Policy, parse
from kvstore_kube.apiserver.request.user import User
from tests.support.controllers.fake_api import SettableClock

BOB = User("bob", ("devs",))
LOG = Action(verb="get", resource="pods", subresource="log", namespace="a", name="p")
NODES = Action(verb="list", resource="nodes")
HEALTH = Action(verb="get", path="/healthz/ping")


def policy(*rules: dict[str, Any], **fields: Any) -> Policy:
    head = {"apiVersion": "audit.k8s.io/v1", "kind": "Policy"}
    return parse(json.dumps(head | {"rules": rules} | fields).encode())


@pytest.mark.parametrize(
    ("rule", "matched"),
    [
        ({}, [LOG, NODES, HEALTH]),
        ({"users": ["alice"]}, []),
        ({"userGroups": ["x", "devs"], "verbs": ["get"], "users": None}, [LOG, HEALTH]),
        ({"namespaces": [""]}, [NODES]),
        ({"resources": [{"group": ""}]}, [LOG, NODES]),
        ({"resources": [{"group": "apps"}]}, []),
        ({"resources": [{"resources": ["pods"]}]}, []),
        ({"resources": [{"group": "*", "resources": ["*/log"]}]}, [LOG]),
        ({"resources": [{"resources": ["pods/*", "nodes/*"]}]}, [LOG, NODES]),
        ({"resources": [{"resources": ["*"], "resourceNames": ["p"]}]}, [LOG]),
        ({"nonResourceURLs": ["/healthz"]}, []),
        ({"nonResourceURLs": ["/healthz*"]}, [HEALTH]),
        ({"nonResourceURLs": ["*"], "unknown": 1}, [HEALTH]),
    ],
)
def test_a_rule_selects_requests(rule: dict[str, Any], matched: list[Action]) -> None:
    decide = policy({"level": "Metadata", **rule}).decide
    assert [
        request for request in (LOG, NODES, HEALTH) if decide(BOB, request).level != "None"
    ] == matched


def test_the_first_rule_decides_and_inherits_the_omissions() -> None:
    first = {"level": "Request", "verbs": ["get"], "omitStages": ["Panic"]}
    second = {"level": "Metadata", "omitManagedFields": False}
    decide = policy(first, second, omitStages=["RequestReceived"], omitManagedFields=True).decide
    assert decide(None, LOG).omit_stages == ("RequestReceived", "Panic")
    assert (decide(None, LOG).level, decide(None, LOG).omit_managed_fields) == ("Request", True)
    assert decide(BOB, NODES).omit_managed_fields is False


@pytest.mark.parametrize(
    ("rules", "message"),
    [
        ([], r"\$\.rules"),
        ([{}], "level"),
        ([{"level": "All"}], r"rules\[0\]\.level"),
        ([{"level": "None", "omitStages": ["Done"]}], "omitStages"),
        ([{"level": "None", "nonResourceURLs": ["x"]}], "must begin with"),
        ([{"level": "None", "nonResourceURLs": ["/*/x"]}], "final character"),
        ([{"level": "None", "nonResourceURLs": ["/"], "namespaces": ["a"]}], "both"),
        ([{"level": "None", "resources": [{"group": "apps/v1"}]}], "resources.group"),
        ([{"level": "None", "resources": [{"resourceNames": ["a"]}]}], "at least one resource"),
    ],
)
def test_an_invalid_policy_is_refused(rules: list[dict[str, Any]], message: str) -> None:
    with pytest.raises(match=message):
        policy(*rules)


@pytest.mark.parametrize("text", [b"", b"[", b"\xff", b"kind: Policy\nrules: [{level: None}]"])
def test_what_is_no_policy_is_refused(text: bytes) -> None:
    with pytest.raises(InvalidFile):
        parse(text)


@pytest.mark.parametrize(
    ("backups_max", "age_days_max", "kept"), [(0, 0, b"012345"), (2, 0, b"345"), (0, 1, b"2345")]
)
def test_rotation_keeps_the_newest_logs(
    tmp_path: Path, backups_max: int, age_days_max: int, kept: bytes
) -> None:
    clock = SettableClock()
    rotation = Rotation(
        size_bytes_max=3, backups_max=backups_max, age_days_max=age_days_max, compresses=True
    )
    other = tmp_path / "audit-other.log"
    other.touch()
    file = AuditFile(str(tmp_path / "audit.log"), rotation, clock)
    for number in range(6):
        clock.now += 2 * 86_400 * (number == 3)
        file.write(b"%d\n" % number)
    file.close()
    old = [gzip.decompress(file.read_bytes()) for file in sorted(tmp_path.glob("audit-*.log.gz"))]
    assert b"".join([*old, (tmp_path / "audit.log").read_bytes()]).replace(b"\n", b"") == kept
    assert {file.stat().st_mode & 0o777 for file in tmp_path.iterdir() if file != other} == {0o600}
    assert other.exists()
