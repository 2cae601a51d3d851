"""Container capabilities and pod sysctls."""

import pytest

from kvstore_kube.kube_api.objects import JsonObject
from kvstore_kube.kubelet.sandbox.security import capabilities_of, settings_of, why_forbidden

CHOWN, NET_BIND, NET_ADMIN, SYS_ADMIN, LAST = 0, 10, 12, 21, 40


def kept(**security: object) -> tuple[int, ...] | None:
    return capabilities_of({"securityContext": security})


def pod(*names: str, **spec: object) -> JsonObject:
    settings = [{"name": name, "value": "1"} for name in names]
    return {"spec": {"securityContext": {"sysctls": settings}, **spec}}


def test_root_has_limited_capabilities_unless_privileged() -> None:
    usual = kept() or ()
    assert {CHOWN, NET_BIND} < set(usual)
    assert not {NET_ADMIN, SYS_ADMIN} & set(usual)
    assert kept(privileged=False) == usual
    assert kept(privileged=True) is None


@pytest.mark.parametrize(
    ("changes", "expected"),
    [
        ({"drop": ["ALL"]}, set()),
        ({"drop": ["ALL"], "add": ["NET_BIND_SERVICE"]}, {NET_BIND}),
        ({"add": ["ALL"]}, set(range(LAST + 1))),
        ({"add": ["ALL"], "drop": ["SYS_ADMIN"]}, set(range(LAST + 1)) - {SYS_ADMIN}),
        ({"add": ["CAP_NET_ADMIN"]}, {*(kept() or ()), NET_ADMIN}),
    ],
)
def test_capabilities_are_added_and_dropped(
    changes: dict[str, list[str]], expected: set[int]
) -> None:
    assert set(kept(capabilities=changes) or ()) == expected


def test_sysctl_names_may_use_dots_or_slashes() -> None:
    assert settings_of(pod("kernel/shm_rmid_forced")) == {"kernel.shm_rmid_forced": "1"}
    assert settings_of(pod("net/ipv4/conf/a.b/x")) == {"net.ipv4.conf.a/b.x": "1"}
    assert settings_of({"spec": {}}) == {}


@pytest.mark.parametrize(
    ("given", "why"),
    [
        (pod(), ""),
        (pod("net.ipv4.tcp_syncookies", "kernel/shm_rmid_forced"), ""),
        (pod("kernel.msgmax"), '"kernel.msgmax" not allowlisted'),
        (pod("net.ipv4.tcp_rmem", hostNetwork=True), "not allowed with host net enabled"),
        (pod("kernel.shm_rmid_forced", hostIPC=True), "not allowed with host ipc enabled"),
    ],
)
def test_an_unsafe_sysctl_is_forbidden(given: JsonObject, why: str) -> None:
    found = why_forbidden(given)
    assert found.endswith(why)
    assert bool(found) is bool(why)
