"""The Pod Security levels, with the messages of a real API server."""

from typing import Any

import pytest

from kvstore_kube.kube_api import release
from kvstore_kube.kube_api.admission.pod_security import Level, Standard, policy_of, violations

SAFE = {
    "allowPrivilegeEscalation": False,
    "capabilities": {"drop": ["ALL"]},
    "runAsNonRoot": True,
    "seccompProfile": {"type": "RuntimeDefault"},
}


def pod(*contexts: dict[str, Any], **spec: Any) -> dict[str, Any]:
    """Return a pod with one container (`a`, `b`, ...) per security context."""
    containers = [
        {"name": name, "image": "i", "securityContext": context}
        for name, context in zip("abc", contexts, strict=False)
    ]
    return {"spec": {"containers": containers, **spec}}


def messages(obj: dict[str, Any], level: Level, minor: int | None = None) -> str:
    return ", ".join(map(str, violations(obj, Standard(level, minor))))


def test_a_minimal_pod_passes_all_levels_but_restricted() -> None:
    assert messages(pod({}), Level.BASELINE) == ""
    assert messages(pod({}), Level.RESTRICTED) == (
        'allowPrivilegeEscalation != false (container "a" must set'
        " securityContext.allowPrivilegeEscalation=false), unrestricted capabilities (container"
        ' "a" must set securityContext.capabilities.drop=["ALL"]), runAsNonRoot != true (pod or'
        ' container "a" must set securityContext.runAsNonRoot=true), seccompProfile (pod or'
        ' container "a" must set securityContext.seccompProfile.type to "RuntimeDefault" or'
        ' "Localhost")'
    )
    assert messages(pod(SAFE, SAFE), Level.RESTRICTED) == ""


@pytest.mark.parametrize(
    ("obj", "message"),
    [
        (
            pod({"privileged": True}, {}, {"privileged": True}),
            'privileged (containers "a", "c" must not set securityContext.privileged=true)',
        ),
        (
            pod({}, hostIPC=True, hostNetwork=True, hostPID=True),
            "host namespaces (hostNetwork=true, hostPID=true, hostIPC=true)",
        ),
        (
            pod({"capabilities": {"add": ["SYS_ADMIN", "CHOWN", "NET_RAW"]}}),
            'non-default capabilities (container "a" must not include "NET_RAW", "SYS_ADMIN" in'
            " securityContext.capabilities.add)",
        ),
        (
            pod({}, volumes=[{"name": "v", "hostPath": {"path": "/"}}, {"name": "w", "nfs": {}}]),
            'hostPath volumes (volume "v")',
        ),
        (
            {"spec": {"initContainers": [{"name": "i", "ports": [{"hostPort": 80}]}]}},
            'hostPort (container "i" uses hostPort 80)',
        ),
        (
            pod({}, ephemeralContainers=[{"name": "e", "securityContext": {"privileged": True}}]),
            'privileged (container "e" must not set securityContext.privileged=true)',
        ),
        (
            pod({"procMount": "Unmasked"}),
            'procMount (container "a" must not set securityContext.procMount to "Unmasked")',
        ),
        (
            pod(
                {"seLinuxOptions": {"type": "spc_t", "user": "u"}},
                securityContext={"seLinuxOptions": {"role": "r"}},
            ),
            'seLinuxOptions (pod and container "a" set forbidden securityContext.seLinuxOptions:'
            ' type "spc_t"; user may not be set; role may not be set)',
        ),
        (
            pod({"seccompProfile": {"type": "Unconfined"}}),
            'seccompProfile (container "a" must not set securityContext.seccompProfile.type to'
            ' "Unconfined")',
        ),
        (
            pod({}, securityContext={"sysctls": [{"name": "kernel.msgmax"}]}),
            "forbidden sysctls (kernel.msgmax)",
        ),
        (
            pod({}, securityContext={"windowsOptions": {"hostProcess": True}}),
            "hostProcess (pod must not set securityContext.windowsOptions.hostProcess=true)",
        ),
        (
            pod({"appArmorProfile": {"type": "Unconfined"}}),
            'forbidden AppArmor profile (container "a" must not set AppArmor profile type to'
            ' "Unconfined")',
        ),
    ],
)
def test_baseline_forbids_access_to_the_host(obj: dict[str, Any], message: str) -> None:
    assert messages(obj, Level.BASELINE) == message
    assert messages(obj, Level.PRIVILEGED) == ""


@pytest.mark.parametrize(
    ("obj", "message"),
    [
        (
            pod(SAFE, volumes=[{"name": "v", "hostPath": {"path": "/"}}, {"name": "w", "nfs": {}}]),
            'restricted volume types (volumes "v", "w" use restricted volume types "hostPath",'
            ' "nfs")',
        ),
        (
            pod(SAFE | {"capabilities": {"drop": ["ALL"], "add": ["CHOWN", "NET_BIND_SERVICE"]}}),
            'unrestricted capabilities (container "a" must not include "CHOWN" in'
            " securityContext.capabilities.add)",
        ),
        (
            pod(SAFE | {"runAsUser": 0}),
            'runAsUser=0 (container "a" must not set runAsUser=0)',
        ),
        (
            pod(SAFE | {"runAsNonRoot": False}, securityContext={"runAsNonRoot": True}),
            'runAsNonRoot != true (container "a" must not set securityContext.runAsNonRoot=false)',
        ),
    ],
)
def test_restricted_forbids_more(obj: dict[str, Any], message: str) -> None:
    assert messages(obj, Level.RESTRICTED) == message


def test_a_version_keeps_its_rules() -> None:
    keepalive = pod({}, securityContext={"sysctls": [{"name": "net.ipv4.tcp_keepalive_time"}]})
    assert (
        messages(keepalive, Level.BASELINE, 28) == "forbidden sysctls (net.ipv4.tcp_keepalive_time)"
    )
    assert messages(keepalive, Level.BASELINE, 29) == messages(keepalive, Level.BASELINE, 99) == ""
    root = pod(SAFE | {"runAsUser": 0})
    assert messages(root, Level.RESTRICTED, 22) == ""
    windows = pod({"runAsNonRoot": True}, os={"name": "windows"})
    assert messages(windows, Level.RESTRICTED) == ""
    assert "allowPrivilegeEscalation" in messages(windows, Level.RESTRICTED, 24)


def test_malformed_labels_enforce_the_strictest_level() -> None:
    prefix = "pod-security.kubernetes.io"
    policy = policy_of({f"{prefix}/enforce": "basic", f"{prefix}/enforce-version": "v1.07"})
    assert str(policy.enforce) == "restricted:latest"
    assert [str(error) for error in policy.errors] == [
        f'metadata.labels[{prefix}/enforce]: Invalid value: "basic": must be one of privileged,'
        " baseline, restricted",
        f'metadata.labels[{prefix}/enforce-version]: Invalid value: "v1.07": must be "latest" or'
        ' "v1.x"',
    ]
    policy = policy_of({f"{prefix}/warn": "baseline", f"{prefix}/warn-version": "v1.30"})
    assert [str(policy.warn), str(policy.enforce)] == ["baseline:v1.30", "privileged:latest"]


PROBED = {"spec": {"containers": [{"name": "a", "livenessProbe": {"tcpSocket": {"host": "h"}}}]}}
ROOT = pod(SAFE | {"runAsNonRoot": False, "runAsUser": 0}, hostUsers=False)
UNMASKED = pod(SAFE | {"procMount": "Unmasked"}, hostUsers=False)


def with_sysctl(name: str) -> dict[str, Any]:
    return pod({}, securityContext={"sysctls": [{"name": f"net.ipv4.{name}"}]})


@pytest.mark.parametrize(
    ("obj", "level", "refused_in"),
    [
        (PROBED, Level.BASELINE, [34, 35, 36, 37]),
        (ROOT, Level.RESTRICTED, [33, 34]),
        (UNMASKED, Level.BASELINE, [33, 34]),
        (UNMASKED, Level.RESTRICTED, [33, 34, 35, 36, 37]),
        (with_sysctl("tcp_rmem"), Level.BASELINE, []),
        (with_sysctl("tcp_notsent_lowat"), Level.BASELINE, [33, 34, 35, 36]),
    ],
)
def test_the_standards_are_those_of_the_label_but_no_newer_than_the_release(
    obj: dict[str, Any], level: Level, refused_in: list[int]
) -> None:
    for minor in range(33, 38):
        with release.serve(release.Release(37)):
            assert bool(messages(obj, level, minor)) == (minor in refused_in)
        with release.serve(release.Release(minor)):
            assert messages(obj, level) == messages(obj, level, 99) == messages(obj, level, minor)


def test_without_a_warn_level_the_enforced_one_warns() -> None:
    enforce, warn = (f"pod-security.kubernetes.io/{mode}" for mode in ("enforce", "warn"))
    labels = {enforce: "baseline", f"{enforce}-version": "v1.30"}
    assert policy_of(labels).warn == Standard(Level.BASELINE, 30)
    assert policy_of(labels | {warn: "privileged"}).warn == Standard()
    assert policy_of({enforce: "nonsense"}).warn == Standard()
