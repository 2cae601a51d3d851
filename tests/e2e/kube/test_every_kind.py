"""The lifecycle from create to delete for every kind, as Kubernetes' conformance specs test it."""

import base64
import itertools
from collections.abc import Mapping
from typing import Any

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import NameOID

from kvstore_kube.kube_api.catalogue import served
from kvstore_kube.kube_api.resource import Resource
from tests.support.kube.process import KubeClient

pytestmark = pytest.mark.slow
LABELS = {"app": "web"}
POD = {"containers": [{"name": "c", "image": "i"}]}
TEMPLATE = {"metadata": {"labels": LABELS}, "spec": POD}
OWNER = {"spec": {"selector": {"matchLabels": LABELS}, "template": TEMPLATE}}
ONCE = {"template": {"spec": POD | {"restartPolicy": "Never"}}}
CONDITION = {"type": "FromATest", "status": "True", "lastTransitionTime": "2026-05-01T10:00:00Z"}
BALANCED = {"loadBalancer": {"ingress": [{"ip": "169.1.1.1"}]}}
CLIENT = {"url": "https://127.0.0.1:1/"}
HOOK = {
    "name": "never.example.com",
    "clientConfig": CLIENT,
    "sideEffects": "None",
    "admissionReviewVersions": ["v1"],
}
RULES = [
    {"operations": ["CREATE"], "apiGroups": ["x.io"], "apiVersions": ["*"], "resources": ["*"]}
]

BODIES: Mapping[str, dict[str, Any]] = {
    "": {
        "configmaps": {"data": {"x": "1"}},
        "endpoints": {"subsets": [{"addresses": [{"ip": "10.0.0.9"}], "ports": [{"port": 80}]}]},
        "events": {"involvedObject": {"kind": "Pod", "namespace": "{namespace}"}, "reason": "Test"},
        "limitranges": {"spec": {"limits": [{"type": "Pod", "max": {"cpu": "2"}}]}},
        "persistentvolumeclaims": {
            "spec": {
                "accessModes": ["ReadWriteOnce"],
                "resources": {"requests": {"storage": "1Gi"}},
            }
        },
        "persistentvolumes": {
            "spec": {
                "accessModes": ["ReadWriteOnce"],
                "capacity": {"storage": "1Gi"},
                "csi": {"driver": "example.com", "volumeHandle": "v"},
            }
        },
        "podtemplates": {"template": TEMPLATE},
        "replicationcontrollers": {"spec": {"selector": LABELS, "template": TEMPLATE}},
        "resourcequotas": {"spec": {"hard": {"pods": "500"}}},
        "secrets": {"stringData": {"x": "1"}},
        "serviceaccounts": {},
        "services": {"spec": {"type": "LoadBalancer", "ports": [{"port": 80}]}},
    },
    "admissionregistration.k8s.io": {
        "mutatingwebhookconfigurations": {"webhooks": [HOOK | {"rules": RULES}]},
        "validatingwebhookconfigurations": {"webhooks": [HOOK | {"rules": RULES}]},
        "validatingadmissionpolicies": {
            "spec": {
                "matchConstraints": {"resourceRules": RULES},
                "validations": [{"expression": "object.spec.x > 1"}],
            }
        },
        "validatingadmissionpolicybindings": {
            "spec": {"policyName": "none.example.com", "validationActions": ["Deny"]}
        },
    },
    "apps": {
        "controllerrevisions": {"data": {"x": 1}, "revision": 1},
        "daemonsets": OWNER,
        "deployments": OWNER,
        "replicasets": OWNER,
        "statefulsets": {"spec": OWNER["spec"] | {"serviceName": "web"}},
    },
    "autoscaling": {
        "horizontalpodautoscalers": {
            "spec": {
                "maxReplicas": 3,
                "scaleTargetRef": {"apiVersion": "apps/v1", "kind": "Deployment", "name": "web"},
            }
        }
    },
    "batch": {
        "cronjobs": {"spec": {"schedule": "* */1 * * ?", "jobTemplate": {"spec": ONCE}}},
        "jobs": {"spec": ONCE},
    },
    "coordination.k8s.io": {"leases": {"spec": {"acquireTime": "0001-01-01T00:00:02.000000Z"}}},
    "discovery.k8s.io": {
        "endpointslices": {"addressType": "IPv4", "endpoints": [{"addresses": ["10.0.0.9"]}]}
    },
    "events.k8s.io": {
        "events": {
            "action": "Test",
            "eventTime": "2026-05-01T10:00:00.000000Z",
            "reason": "Test",
            "regarding": {"kind": "Pod", "namespace": "{namespace}", "name": "p"},
            "reportingController": "tests",
            "reportingInstance": "one",
            "type": "Normal",
        }
    },
    "flowcontrol.apiserver.k8s.io": {
        "flowschemas": {
            "spec": {
                "matchingPrecedence": 10000,
                "priorityLevelConfiguration": {"name": "global-default"},
                "rules": [
                    {
                        "subjects": [{"kind": "User", "user": {"name": "nobody"}}],
                        "nonResourceRules": [{"verbs": ["*"], "nonResourceURLs": ["*"]}],
                    }
                ],
            }
        },
        "prioritylevelconfigurations": {
            "spec": {
                "type": "Limited",
                "limited": {"nominalConcurrencyShares": 2, "limitResponse": {"type": "Reject"}},
            }
        },
    },
    "networking.k8s.io": {
        "ingressclasses": {"spec": {"controller": "example.com/controller"}},
        "ingresses": {
            "spec": {"defaultBackend": {"service": {"name": "w", "port": {"number": 1}}}}
        },
        "networkpolicies": {"spec": {"podSelector": {}}},
        "servicecidrs": {"spec": {"cidrs": ["10.99.{number}.0/24"]}},
    },
    "node.k8s.io": {"runtimeclasses": {"handler": "one"}},
    "policy": {"poddisruptionbudgets": {"spec": {"minAvailable": 1, "selector": {}}}},
    "rbac.authorization.k8s.io": {
        "clusterroles": {"rules": []},
        "roles": {"rules": []},
        "clusterrolebindings": {
            "roleRef": {
                "apiGroup": "rbac.authorization.k8s.io",
                "kind": "ClusterRole",
                "name": "view",
            }
        },
    },
    "scheduling.k8s.io": {"priorityclasses": {"value": 100}},
    "storage.k8s.io": {
        "csidrivers": {"spec": {}},
        "csinodes": {"spec": {"drivers": []}},
        "csistoragecapacities": {"storageClassName": "standard"},
        "storageclasses": {"provisioner": "example.com/none"},
        "volumeattachments": {
            "spec": {
                "attacher": "example.com",
                "nodeName": "n",
                "source": {"persistentVolumeName": "v"},
            }
        },
    },
}
STATUSES: Mapping[str, dict[str, Any]] = {
    "horizontalpodautoscalers": {"currentReplicas": 1, "desiredReplicas": 2},
    "cronjobs": {"lastScheduleTime": "2026-05-01T10:00:00Z"},
    "csinodes": {},  # its only field needs a feature gate
    "flowschemas": {"conditions": [CONDITION, {"type": "Dangling", "status": "False"}]},
    "ingresses": BALANCED,
    "persistentvolumeclaims": {"phase": "Pending"},
    "persistentvolumes": {"phase": "Available", "message": "from a test"},
    "poddisruptionbudgets": {"conditions": [CONDITION | {"reason": "Tested"}]},
    "resourcequotas": {"hard": {"pods": "500"}, "used": {"pods": "1"}},
    "services": BALANCED,
    "validatingadmissionpolicies": {"observedGeneration": 1},
    "volumeattachments": {"attached": True},
}
STATUS_ALONE = (
    *("csinodes", "flowschemas", "prioritylevelconfigurations", "servicecidrs"),
    *("validatingadmissionpolicies", "volumeattachments"),
)
"""Kinds whose metadata stays as it is when their status is written."""
KINDS = [resource for resource in served() if resource.plural in BODIES.get(resource.group, {})]
_numbers = itertools.count()


def body(resource: Resource, namespace: str, label: str) -> dict[str, Any]:
    def filled(value: Any) -> Any:
        match value:
            case dict():
                return {name: filled(child) for name, child in value.items()}
            case list():
                return [filled(item) for item in value]
            case str():
                named = value.replace("{namespace}", namespace)
                return named.replace("{number}", str(next(_numbers) % 250))
        return value

    metadata = {"generateName": "made-", "labels": {"made-by": label}}
    return {"metadata": metadata, **filled(BODIES[resource.group][resource.plural])}


def has(found: Any, wanted: Any) -> bool:
    """Whether `found` contains all of `wanted`; extra fields are allowed."""
    match wanted:
        case dict():
            return all(name in found and has(found[name], value) for name, value in wanted.items())
        case list():
            return len(found) == len(wanted) and all(map(has, found, wanted))
    return bool(found == wanted)


@pytest.mark.parametrize(
    "resource", KINDS, ids=lambda resource: f"{resource.plural}.{resource.api_version}"
)
def test_an_object_is_created_read_updated_and_deleted(
    kube: KubeClient, namespace: str, resource: Resource
) -> None:
    root = f"/apis/{resource.api_version}" if resource.group else "/api/v1"
    everywhere = f"{root}/{resource.plural}"
    here = everywhere
    if resource.is_namespaced:
        here = f"{root}/namespaces/{namespace}/{resource.plural}"
    ours = {"labelSelector": f"made-by={namespace}"}

    made = [kube.create(here, body(resource, namespace, namespace)) for _ in range(2)]
    object_path = f"{here}/{made[0]['metadata']['name']}"
    uid = made[0]["metadata"]["uid"]
    assert kube.get(object_path)["metadata"]["uid"] == uid
    listed = kube.get(here, **ours)
    assert len(listed["items"]) == len(kube.get(everywhere, **ours)["items"]) == 2

    patched = kube.patch(object_path, {"metadata": {"annotations": {"patched": "true"}}})
    patched["metadata"]["annotations"]["updated"] = "true"
    updated = kube.request("PUT", object_path, patched).json
    assert updated["metadata"]["annotations"] == patched["metadata"]["annotations"]
    start = listed["metadata"]["resourceVersion"]
    with kube.watch(everywhere, resourceVersion=start, **ours) as events:
        seen = next(events)
    assert seen["type"] == "MODIFIED"
    assert seen["object"]["metadata"]["annotations"]["patched"] == "true"

    if any(part.name == "status" for part in resource.subresources):
        wanted = STATUSES.get(resource.plural, {"conditions": [CONDITION]})
        change = {"metadata": {"annotations": {"status": "patched"}}, "status": wanted}
        found = kube.patch(f"{object_path}/status", change)
        is_annotated = "status" in found["metadata"]["annotations"]
        assert is_annotated is (resource.plural not in STATUS_ALONE)
        assert has(found["status"], wanted), found["status"]
        replaced = kube.request("PUT", f"{object_path}/status", found)
        assert replaced.code == 200, replaced.body
        assert kube.get(f"{object_path}/status")["metadata"]["uid"] == uid

    assert kube.request("DELETE", object_path).code == 200
    assert kube.request("DELETE", here, **ours).code == 200
    assert all(left["metadata"]["finalizers"] for left in kube.get(here, **ours)["items"])


def test_an_event_is_selected_by_its_source_in_both_versions(
    kube: KubeClient, namespace: str
) -> None:
    path = f"/apis/events.k8s.io/v1/namespaces/{namespace}/events"
    old = f"/api/v1/namespaces/{namespace}/events"
    resource = next(kind for kind in KINDS if kind.group == "events.k8s.io")
    made = kube.create(path, body(resource, namespace, namespace))
    assert len(kube.get(path, fieldSelector="reportingController=tests")["items"]) == 1
    assert len(kube.get(old, fieldSelector="source=tests")["items"]) == 1
    series = {"series": {"count": 2, "lastObservedTime": "2026-05-01T10:00:00.000000Z"}}
    event_path = f"{path}/{made['metadata']['name']}"
    found = kube.patch(event_path, series, kind="strategic-merge-patch+json")
    assert found == made | series | {"metadata": found["metadata"]}


def test_each_csr_subresource_writes_its_own_fields(kube: KubeClient) -> None:
    path = "/apis/certificates.k8s.io/v1/certificatesigningrequests"
    key = ec.generate_private_key(ec.SECP256R1())
    name = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, "somebody")])
    csr = x509.CertificateSigningRequestBuilder(name).sign(key, hashes.SHA256())
    spec = {
        "request": base64.b64encode(csr.public_bytes(serialization.Encoding.PEM)).decode(),
        "signerName": "example.com/nobody",
        "usages": ["digital signature", "server auth"],
    }
    made = kube.create(path, {"metadata": {"generateName": "asked-"}, "spec": spec})
    object_path = f"{path}/{made['metadata']['name']}"
    for part, kinds in (("approval", ["Seen", "Approved"]), ("status", ["Issued"])):
        for kind in kinds:
            found = kube.get(f"{object_path}/{part}")
            found["metadata"].setdefault("annotations", {})[kind] = part
            conditions = found.setdefault("status", {}).setdefault("conditions", [])
            conditions.append({"type": kind, "status": "True", "reason": "Test"})
            response = kube.request("PUT", f"{object_path}/{part}", found)
            assert response.code == 200, response.body
    found = kube.get(object_path)
    assert [each["type"] for each in found["status"]["conditions"]] == [
        "Seen",
        "Approved",
        "Issued",
    ]
    assert found["metadata"]["annotations"] == {
        "Seen": "approval",
        "Approved": "approval",
        "Issued": "status",
    }
    assert (
        kube.request("DELETE", path, fieldSelector="spec.signerName=example.com/nobody").code == 200
    )
    assert kube.request("GET", object_path).code == 404


def test_a_review_has_no_table(kube: KubeClient) -> None:
    question = {"spec": {"nonResourceAttributes": {"path": "/", "verb": "get"}}}
    headers = {"Accept": "application/json;as=Table;v=v1;g=meta.k8s.io"}
    path = "/apis/authorization.k8s.io/v1/selfsubjectaccessreviews"
    assert kube.request("POST", path, question, headers=headers).code == 406
