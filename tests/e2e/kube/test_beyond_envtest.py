"""Faults, the report, the audit log and metrics, all in one API server."""

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from click.testing import CliRunner
from prometheus_client.parser import text_string_to_metric_families

from kvstore.base.trust import client_context
from kvstore_kube.cli.kube import kube as command
from kvstore_kube.informer.connection import from_kubeconfig
from kvstore_kube.testing import ControlFailed, KubeCluster
from tests.support.clusters.process import wait_until
from tests.support.kube.process import KubeClient

TIMEOUT_S = 120
RBAC = "/apis/rbac.authorization.k8s.io/v1"
POLICY = """
apiVersion: audit.k8s.io/v1
kind: Policy
rules:
- {level: RequestResponse, users: [audited], omitManagedFields: true}
- {level: Metadata, nonResourceURLs: [/audited]}
"""


@pytest.fixture(scope="module")
def audit_log(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return tmp_path_factory.mktemp("audit") / "audit.log"


@pytest.fixture(scope="module")
def shared(audit_log: Path) -> Iterator[KubeCluster]:
    policy = audit_log.with_name("policy.yaml")
    policy.write_text(POLICY)
    flags = [f"--audit-log-path={audit_log}", f"--audit-policy-file={policy}"]
    with KubeCluster(faults=True, report=True, flags=flags) as cluster:
        yield cluster
        log = (cluster.directory / "apiserver.log").read_text()
    assert "Traceback" not in log, log


@pytest.fixture
def cluster(shared: KubeCluster) -> Iterator[KubeCluster]:
    shared.report.reset()
    yield shared
    shared.faults.clear()


def client_of(cluster: KubeCluster, agent: str = "test", **user: Any) -> KubeClient:
    tls = from_kubeconfig(cluster.kubeconfig(**user)).tls
    return KubeClient(cluster.url, tls=tls, headers={"User-Agent": f"{agent}/v1"})


@pytest.fixture(scope="module")
def admin(shared: KubeCluster) -> KubeClient:
    return client_of(shared)


@pytest.fixture
def space(cluster: KubeCluster) -> str:
    return cluster.create_namespace()


@pytest.fixture
def maps(space: str) -> str:
    return f"/api/v1/namespaces/{space}/configmaps"


def named(name: str, **fields: Any) -> dict[str, Any]:
    return {"metadata": {"name": name}, **fields}


# --- faults


def test_a_fault_hits_only_its_scope_and_count(
    cluster: KubeCluster, admin: KubeClient, maps: str
) -> None:
    victim, body = client_of(cluster, "victim"), named("a")
    admin.create(maps, body)
    fault = cluster.faults.add("conflict", client="vic*", resource="configmaps", after=1, count=2)
    assert admin.request("PUT", f"{maps}/a", body).code == 200
    assert victim.request("GET", f"{maps}/a").code == 200
    responses = [victim.request("PUT", f"{maps}/a", body) for _ in range(4)]
    assert [response.code for response in responses] == [200, 409, 409, 200]
    assert responses[1].json["reason"] == "Conflict"
    assert cluster.faults.hits(fault) == 2
    (counted,) = (
        client for client in cluster.report.get()["clients"] if client["agent"] == "victim"
    )
    assert [counted[name] for name in ("requests", "writes", "conflicts", "faults")] == [5, 2, 2, 2]


@pytest.mark.parametrize(("kind", "code"), [("lose-request", 404), ("lose-response", 200)])
def test_a_lost_request_has_no_effect_and_a_lost_response_has(
    cluster: KubeCluster, admin: KubeClient, maps: str, kind: str, code: int
) -> None:
    cluster.faults.add(kind, verbs=["create"], count=1)
    with pytest.raises(OSError):  # noqa: PT011  # a reset, or an EOF in TLS
        admin.create(maps, named("a"))
    assert admin.request("GET", f"{maps}/a").code == code


def test_a_delayed_request_takes_effect_after_its_timeout(
    cluster: KubeCluster, admin: KubeClient, maps: str
) -> None:
    fault = cluster.faults.add("delay-request", seconds=3600)
    assert admin.request("POST", maps, named("a")).code == 504
    assert admin.request("GET", f"{maps}/a").code == 404
    cluster.faults.remove(fault)
    wait_until(lambda: admin.request("GET", f"{maps}/a").code == 200, TIMEOUT_S, "not created")


def test_held_events_arrive_late_or_are_lost_to_a_410(
    cluster: KubeCluster, admin: KubeClient, maps: str
) -> None:
    version = admin.get(maps)["metadata"]["resourceVersion"]

    def hold(name: str) -> int:
        fault = cluster.faults.add("delay-watch", resource="configmaps")
        admin.create(maps, {"metadata": {"name": name, "labels": {"held": "yes"}}})
        wait_until(lambda: cluster.faults.hits(fault) == 1, TIMEOUT_S, "not held")
        return fault

    with admin.watch(maps, resourceVersion=version, labelSelector="held") as events:
        cluster.faults.remove(hold("a"))
        assert next(events)["object"]["metadata"]["name"] == "a"
        hold("b")
        cluster.faults.add("expire-watch")
        assert [(event["type"], event["object"]["code"]) for event in events] == [("ERROR", 410)]
    with admin.watch(maps, resourceVersion=version) as events:
        assert next(events)["type"] == "ERROR"


def test_only_admins_control_faults_and_read_the_report(
    cluster: KubeCluster, admin: KubeClient, maps: str
) -> None:
    rules = [{"verbs": ["*"], "nonResourceURLs": ["*"]}]
    admin.create(f"{RBAC}/clusterroles", named("urls", rules=rules))
    admin.create(f"{RBAC}/clusterrolebindings", binding("ClusterRole", "urls", "curious"))
    curious = client_of(cluster, user="curious")
    assert curious.request("POST", "/kvstore/faults", {"kind": "error"}).code == 403
    assert curious.request("GET", "/kvstore/report").code == 403
    cluster.faults.add("error", code=503)
    assert curious.request("GET", maps).code == 403
    assert admin.request("GET", maps).code == 503


def test_faults_and_the_report_are_off_by_default(kube: KubeClient) -> None:
    assert kube.request("POST", "/kvstore/faults", {"kind": "error"}).code == 404
    assert kube.request("GET", "/kvstore/report").code == 404


def test_a_misspelled_resource_is_refused(cluster: KubeCluster) -> None:
    with pytest.raises(ControlFailed, match="configmap is not served"):
        cluster.faults.add("conflict", resource="configmap")


# --- the report


def binding(kind: str, role: str, user: str) -> dict[str, Any]:
    subjects = [{"kind": "User", "name": user}]
    return named(role, roleRef={"kind": kind, "name": role}, subjects=subjects)


def test_the_report_shows_a_fight_and_the_use_of_a_role(
    cluster: KubeCluster, admin: KubeClient, space: str, maps: str
) -> None:
    rules = [{"verbs": ["get", "update", "delete"], "apiGroups": [""], "resources": ["configmaps"]}]
    admin.create(f"{RBAC}/namespaces/{space}/roles", named("r", rules=rules))
    admin.create(f"{RBAC}/namespaces/{space}/rolebindings", binding("Role", "r", "bob"))
    admin.create(maps, named("a", data={"x": "0"}))
    bob = client_of(cluster, "operator", user="bob")
    wait_until(lambda: bob.request("GET", f"{maps}/a").code == 200, TIMEOUT_S, "not bound")
    cluster.report.reset()
    for _ in range(4):
        admin.patch(f"{maps}/a", {"data": {"x": "1"}})
        assert bob.request("PUT", f"{maps}/a", named("a", data={"x": "2"})).code == 200
    assert bob.request("GET", maps).code == 403
    admin.request("DELETE", f"{RBAC}/namespaces/{space}/roles/r")

    environment = {"KUBECONFIG": str(cluster.kubeconfig())}
    printed = CliRunner().invoke(command, ["report", "--repeats=3", "--reset"], env=environment)
    lines = [" ".join(line.split()) for line in printed.output.splitlines()]
    assert lines[lines.index("Rewritten in a loop:") + 1 :] == [
        f"configmaps {space}/a",
        "4 times by bob (operator): data.x",
        "3 times by kubernetes-admin (test): data.x",
        "",
        "RBAC of bob:",
        f"missing configmaps list in {space}",
        f"unused configmaps delete,get Role {space}/r",
        f"used configmaps update Role {space}/r",
    ]
    assert cluster.report.get(repeats=1)["loops"] == cluster.report.get()["rbac"] == []


# --- the audit log and metrics


def test_each_stage_of_a_request_is_audited(
    cluster: KubeCluster, space: str, maps: str, audit_log: Path
) -> None:
    audited = client_of(cluster, user="audited", groups=["system:masters"])
    created = audited.request("POST", maps, named("a"))
    audited.request("GET", f"{maps}/a", headers={"Impersonate-User": "nobody"})
    stranger = KubeClient(cluster.url, tls=anonymous_tls(cluster))
    stranger.request("GET", "/audited", headers={"Authorization": "Bearer wrong"})
    with audited.watch(maps):
        events = [json.loads(line) for line in audit_log.read_text().splitlines()]
    assert [(e["verb"], e["stage"], e.get("responseStatus", {}).get("code")) for e in events] == [
        ("create", "RequestReceived", None),
        ("create", "ResponseComplete", 201),
        ("get", "RequestReceived", None),
        ("get", "ResponseComplete", 403),
        ("get", "ResponseStarted", 401),
        ("watch", "RequestReceived", None),
        ("watch", "ResponseStarted", 200),
    ]
    create, denied = events[1], events[3]
    assert create["auditID"] == created.headers["Audit-Id"]
    reference = {"resource": "configmaps", "namespace": space, "name": "a", "apiVersion": "v1"}
    assert (create["objectRef"], create["requestObject"]) == (reference, named("a"))
    assert "managedFields" not in create["responseObject"]["metadata"]
    assert denied["impersonatedUser"]["username"] == "nobody"
    assert denied["annotations"]["authorization.k8s.io/decision"] == "forbid"


def anonymous_tls(cluster: KubeCluster) -> Any:
    return client_context(pem=from_kubeconfig(cluster.kubeconfig()).certificate_authority.encode())


def test_metrics_have_upstreams_names_and_no_labels_from_clients(
    cluster: KubeCluster, admin: KubeClient, maps: str
) -> None:
    admin.create(maps, named("a"), dryRun="All")
    for path in ("/made-up", "/api/v1/made-up", f"{maps}/a/made-up", f"{maps}?dryRun=made-up"):
        admin.request("GET", path)
    text = admin.request("GET", "/metrics").body.decode()
    assert "made-up" not in text
    assert 'le="1e+06"' in text
    assert (
        'apiserver_request_total{code="201",component="apiserver",dry_run="All",group="",'
        'resource="configmaps",scope="resource",subresource="",verb="POST",version="v1"} 1.0\n'
    ) in text
    heads = "".join(line for line in text.splitlines(keepends=True) if line.startswith("#"))
    assert {family.name for family in text_string_to_metric_families(heads)} >= {
        "apiserver_admission_step_admission_duration_seconds",
        "apiserver_current_inflight_requests",
        "apiserver_longrunning_requests",
        "apiserver_request_duration_seconds",
        "apiserver_response_sizes",
        "apiserver_storage_objects",
        "apiserver_storage_size_bytes",
        "kubernetes_build_info",
    }
    assert b'kubernetes_healthcheck{name="etcd"' in admin.request("GET", "/metrics/slis").body
    assert client_of(cluster, user="nobody").request("GET", "/metrics").code == 403


def test_a_restart_after_a_write_loses_its_response(
    cluster: KubeCluster, admin: KubeClient, maps: str
) -> None:
    fault = cluster.faults.add("restart", verbs=["create"], seconds=0)
    with pytest.raises(OSError):  # noqa: PT011  # a reset, or an EOF in TLS
        admin.create(maps, named("a"))
    assert cluster.faults.hits(fault) == 1  # waits for the server
    assert admin.get(f"{maps}/a")
