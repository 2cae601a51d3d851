"""ValidatingAdmissionPolicies, created with the official Python client."""

from collections.abc import Iterator
from http import HTTPStatus

import pytest
from kubernetes import client

from kvstore.testing.waiting import wait_until
from kvstore_kube.testing import KubeCluster
from tests.support.kube.process import KubeClient

NAME = "few-replicas.example.com"
ADMISSION = "/apis/admissionregistration.k8s.io/v1"
ALL = {key: ["*"] for key in ("operations", "apiGroups", "apiVersions", "resources")}


@pytest.fixture
def api(kube: KubeClient) -> Iterator[client.ApiClient]:
    with client.ApiClient(client.Configuration(host=kube.url)) as api:
        yield api


@pytest.fixture
def policy(api: client.ApiClient, namespace: str) -> Iterator[client.AdmissionregistrationV1Api]:
    """A policy for deployments that takes its limit from a ConfigMap."""
    admission = client.AdmissionregistrationV1Api(api)
    rule = client.V1NamedRuleWithOperations(
        api_groups=["apps"],
        api_versions=["v1"],
        operations=["CREATE", "UPDATE"],
        resources=["deployments"],
    )
    admission.create_validating_admission_policy(
        client.V1ValidatingAdmissionPolicy(
            metadata=client.V1ObjectMeta(name=NAME),
            spec=client.V1ValidatingAdmissionPolicySpec(
                param_kind=client.V1ParamKind(api_version="v1", kind="ConfigMap"),
                match_constraints=client.V1MatchResources(resource_rules=[rule]),
                validations=[
                    client.V1Validation(
                        expression="object.spec.replicas <= int(params.data.most)",
                        message_expression="'at most ' + params.data.most + ' replicas'",
                    )
                ],
            ),
        )
    )
    yield admission
    admission.delete_validating_admission_policy_binding(namespace)
    admission.delete_validating_admission_policy(NAME)


def deployment(name: str, replicas: int) -> client.V1Deployment:
    labels = {"app": name}
    pod = client.V1PodSpec(containers=[client.V1Container(name="c", image="i")])
    return client.V1Deployment(
        metadata=client.V1ObjectMeta(name=name),
        spec=client.V1DeploymentSpec(
            replicas=replicas,
            selector=client.V1LabelSelector(match_labels=labels),
            template=client.V1PodTemplateSpec(
                metadata=client.V1ObjectMeta(labels=labels), spec=pod
            ),
        ),
    )


def test_a_policy_denies_or_warns_where_it_is_bound(
    kube: KubeClient,
    api: client.ApiClient,
    policy: client.AdmissionregistrationV1Api,
    namespace: str,
) -> None:
    core, apps = client.CoreV1Api(api), client.AppsV1Api(api)
    limit = client.V1ConfigMap(metadata=client.V1ObjectMeta(name="limit"), data={"most": "2"})
    core.create_namespaced_config_map(namespace, limit)
    apps.create_namespaced_deployment(
        namespace, deployment("before", 3)
    )  # the policy is not bound yet
    here = client.V1LabelSelector(match_labels={"kubernetes.io/metadata.name": namespace})
    binding = client.V1ValidatingAdmissionPolicyBinding(
        metadata=client.V1ObjectMeta(name=namespace),
        spec=client.V1ValidatingAdmissionPolicyBindingSpec(
            policy_name=NAME,
            param_ref=client.V1ParamRef(name="limit", parameter_not_found_action="Deny"),
            match_resources=client.V1MatchResources(namespace_selector=here),
            validation_actions=["Deny"],
        ),
    )
    policy.create_validating_admission_policy_binding(binding)
    policy.list_validating_admission_policy_binding()  # a list waits for the server's cache
    apps.create_namespaced_deployment(namespace, deployment("fits", 2))
    with pytest.raises(client.ApiException) as refused:
        apps.create_namespaced_deployment(namespace, deployment("large", 3))
    assert refused.value.status == HTTPStatus.UNPROCESSABLE_ENTITY
    assert (
        f"ValidatingAdmissionPolicy '{NAME}' with binding '{namespace}' denied request: at most 2"
        " replicas"
    ) in refused.value.body

    warning = {"spec": {"validationActions": ["Warn", "Audit"]}}
    policy.patch_validating_admission_policy_binding(namespace, warning)
    policy.list_validating_admission_policy_binding()
    path = f"/apis/apps/v1/namespaces/{namespace}/deployments"
    response = kube.request("POST", path, api.sanitize_for_serialization(deployment("large", 3)))
    assert response.code == HTTPStatus.CREATED
    assert response.warnings == [
        f"299 - \"Validation failed for ValidatingAdmissionPolicy '{NAME}' with binding"
        f" '{namespace}': at most 2 replicas\""
    ]


def test_a_server_starts_although_a_policy_denies_what_it_writes(kube_cluster: KubeCluster) -> None:
    nothing = {
        "metadata": {"name": "nothing"},
        "spec": {
            "matchConstraints": {"resourceRules": [ALL]},
            "validations": [{"expression": "false"}],
        },
    }
    bound = {
        "metadata": {"name": "nothing"},
        "spec": {"policyName": "nothing", "validationActions": ["Deny"]},
    }
    kube_cluster.request("POST", f"{ADMISSION}/validatingadmissionpolicies", nothing)
    kube_cluster.request("POST", f"{ADMISSION}/validatingadmissionpolicybindings", bound)
    try:
        kube_cluster.restart()
        with pytest.raises(RuntimeError, match="denied request"):
            kube_cluster.create_namespace()
    finally:
        for kind in ("validatingadmissionpolicybindings", "validatingadmissionpolicies"):
            kube_cluster.request("DELETE", f"{ADMISSION}/{kind}/nothing")
    kube_cluster.create_namespace()


def test_crd_deletion_waits_for_objects_whose_deletion_is_denied(
    kube: KubeClient, namespace: str
) -> None:
    group = f"{namespace}.example.com"
    schema = {"openAPIV3Schema": {"type": "object"}}
    definition = {
        "metadata": {"name": f"waiters.{group}"},
        "spec": {
            "group": group,
            "names": {"plural": "waiters", "kind": "Waiter"},
            "scope": "Cluster",
            "versions": [{"name": "v1", "served": True, "storage": True, "schema": schema}],
        },
    }
    definitions, waiters = (
        "/apis/apiextensions.k8s.io/v1/customresourcedefinitions",
        f"/apis/{group}/v1/waiters",
    )
    kube.create(definitions, definition)
    wait_until(lambda: kube.request("GET", waiters).code == HTTPStatus.OK, what="the resource")
    kube.create(waiters, {"apiVersion": f"{group}/v1", "kind": "Waiter", "metadata": {"name": "a"}})
    hook = {
        "name": "nobody.example.com",
        "clientConfig": {"url": "https://127.0.0.1:1/"},
        "rules": [{**ALL, "operations": ["DELETE"], "apiGroups": [group]}],
        "sideEffects": "None",
        "admissionReviewVersions": ["v1"],
    }
    hooks = f"{ADMISSION}/validatingwebhookconfigurations"
    kube.create(hooks, {"metadata": {"name": namespace}, "webhooks": [hook]})
    kube.get(hooks)
    assert kube.request("DELETE", f"{definitions}/waiters.{group}").code == HTTPStatus.OK
    assert kube.request("DELETE", f"{waiters}/a").code == HTTPStatus.INTERNAL_SERVER_ERROR
    assert kube.get(waiters)["items"]
    assert kube.request("DELETE", f"{hooks}/{namespace}").code == HTTPStatus.OK
    wait_until(
        lambda: kube.request("GET", f"{definitions}/waiters.{group}").code == HTTPStatus.NOT_FOUND,
        what="the end of the definition",
    )


def test_mutating_policies_change_an_object_and_are_reinvoked(
    kube: KubeClient, namespace: str
) -> None:
    here = {"matchLabels": {"kubernetes.io/metadata.name": namespace}}
    pods = ALL | {"operations": ["CREATE"], "resources": ["pods"]}
    side = "Object.spec.containers{name: 'side', image: params.data.image}"
    count = "{'containers': string(size(object.spec.containers))}"
    kube.create(
        f"/api/v1/namespaces/{namespace}/configmaps",
        {"metadata": {"name": "side"}, "data": {"image": "proxy:1"}},
    )
    created = []
    for suffix, expression in (
        ("a", f"Object{{metadata: Object.metadata{{labels: {count}}}}}"),
        ("b", f"Object{{spec: Object.spec{{containers: [{side}]}}}}"),
        ("c", "Object{spec: object.nothing}"),
    ):
        name = f"{namespace}-{suffix}"
        mutation = {
            "patchType": "ApplyConfiguration",
            "applyConfiguration": {"expression": expression},
        }
        spec = {
            "paramKind": {"apiVersion": "v1", "kind": "ConfigMap"},
            "matchConstraints": {"resourceRules": [pods], "namespaceSelector": here},
            "mutations": [mutation],
            "reinvocationPolicy": "IfNeeded",
            "failurePolicy": "Ignore",
        }
        bound = {
            "policyName": name,
            "paramRef": {"name": "side", "parameterNotFoundAction": "Deny"},
        }
        for kind, body in (("policies", spec), ("policybindings", bound)):
            kube.create(
                f"{ADMISSION}/mutatingadmission{kind}", {"metadata": {"name": name}, "spec": body}
            )
            created.append(f"{ADMISSION}/mutatingadmission{kind}/{name}")
    try:
        kube.get(f"{ADMISSION}/mutatingadmissionpolicybindings")  # waits for the server's cache
        path = f"/api/v1/namespaces/{namespace}/pods?dryRun=All"
        pod = {"metadata": {"name": "p"}, "spec": {"containers": [{"name": "main", "image": "i"}]}}
        mutated = kube.create(path, pod)
        assert mutated["metadata"]["labels"] == {"containers": "2"}
        (added,) = (
            container for container in mutated["spec"]["containers"] if container["name"] == "side"
        )
        assert (added["image"], added["imagePullPolicy"]) == ("proxy:1", "IfNotPresent")

        strict = kube.get(created[-2])
        strict["spec"]["failurePolicy"] = "Fail"
        assert kube.request("PUT", created[-2], strict).code == HTTPStatus.OK
        kube.get(f"{ADMISSION}/mutatingadmissionpolicies")
        refused = kube.request("POST", path, pod)
        assert refused.code == HTTPStatus.FORBIDDEN
        assert refused.json["message"].endswith("resulted in error: no such key: nothing")
    finally:
        for object_path in created:
            kube.request("DELETE", object_path)


def test_a_mutation_may_rename_a_new_object_but_not_move_it(
    kube: KubeClient, namespace: str
) -> None:
    here = {"matchLabels": {"kubernetes.io/metadata.name": namespace}}
    rule = ALL | {"operations": ["CREATE"], "resources": ["configmaps"]}
    patch = "[JSONPatch{op: 'add', path: '/metadata/' + object.data.field, value: 'other'}]"
    policy = {
        "matchConstraints": {"resourceRules": [rule], "namespaceSelector": here},
        "mutations": [{"patchType": "JSONPatch", "jsonPatch": {"expression": patch}}],
        "reinvocationPolicy": "Never",
    }
    specs = {"policies": policy, "policybindings": {"policyName": namespace}}
    for kind, spec in specs.items():
        body = {"metadata": {"name": namespace}, "spec": spec}
        kube.create(f"{ADMISSION}/mutatingadmission{kind}", body)
    try:
        kube.get(f"{ADMISSION}/mutatingadmissionpolicybindings")  # waits for the server's cache
        path = f"/api/v1/namespaces/{namespace}/configmaps"
        renamed, moved, kept = (
            kube.request("POST", path, {"metadata": {"name": field}, "data": {"field": field}})
            for field in ("name", "namespace", "uid")
        )
        assert kube.get(f"{path}/other") == renamed.json
        assert moved.code == HTTPStatus.BAD_REQUEST
        assert kept.json["metadata"]["uid"] != "other"
    finally:
        for kind in specs:
            kube.request("DELETE", f"{ADMISSION}/mutatingadmission{kind}/{namespace}")


def test_a_policy_applies_to_webhook_configurations(kube: KubeClient, namespace: str) -> None:
    resources = {
        "resourceRules": [ALL | {"resources": ["validatingwebhookconfigurations"]}],
        "objectSelector": {"matchLabels": {"test": namespace}},
    }
    specs = {
        "policies": {"matchConstraints": resources, "validations": [{"expression": "false"}]},
        "policybindings": {"policyName": namespace, "validationActions": ["Deny"]},
    }
    for plural, spec in specs.items():
        path = f"{ADMISSION}/validatingadmission{plural}"
        kube.create(path, {"metadata": {"name": namespace}, "spec": spec})
        kube.get(path)  # a list waits for the cache, from which admission reads
    hooks = {"metadata": {"name": namespace, "labels": {"test": namespace}}}
    made = kube.request("POST", f"{ADMISSION}/validatingwebhookconfigurations", hooks, dryRun="All")
    for plural in specs:
        kube.request("DELETE", f"{ADMISSION}/validatingadmission{plural}/{namespace}")
    assert made.code == HTTPStatus.UNPROCESSABLE_ENTITY
