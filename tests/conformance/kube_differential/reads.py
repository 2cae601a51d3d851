"""The requests that are the same for every seed: bootstrap objects, discovery and URL shapes."""

from collections.abc import Iterator, Sequence
from typing import Any

from tests.conformance.kube_differential.client import Client
from tests.conformance.kube_differential.inputs import objects
from tests.conformance.kube_differential.resources import Resource
from tests.conformance.kube_differential.steps import (
    ADMIN,
    FEW,
    INSTALLED_GROUP,
    JSON,
    NAMESPACE,
    Step,
)
from tests.conformance.kube_differential.writes import MERGE, is_installed

_RBAC = "/apis/rbac.authorization.k8s.io/v1"
_CRDS = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"
_AGGREGATED = f"{JSON};g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList"
_BOOTSTRAPPED = (
    *(
        f"{_RBAC}/{name}"
        for name in ("clusterroles", "clusterrolebindings", "roles", "rolebindings")
    ),
    "/api/v1/namespaces",
    "/api/v1/services",
    "/apis/apiregistration.k8s.io/v1/apiservices",
    "/apis/flowcontrol.apiserver.k8s.io/v1/flowschemas",
    "/apis/flowcontrol.apiserver.k8s.io/v1/prioritylevelconfigurations",
    "/apis/networking.k8s.io/v1/servicecidrs",
    "/apis/scheduling.k8s.io/v1/priorityclasses",
)
_RIGHTS = (
    {"verbs": ["get", "list"], "apiGroups": [""], "resources": ["configmaps", "namespaces"]},
    {"verbs": ["watch", "create"], "apiGroups": [""], "resources": ["secrets", "pods/eviction"]},
    {"verbs": ["*"], "apiGroups": [""], "resources": ["services"], "resourceNames": ["absent"]},
    {"verbs": ["update", "get"], "apiGroups": ["*"], "resources": ["*/scale", "pods/log"]},
    {"verbs": ["patch", "delete"], "apiGroups": ["batch", INSTALLED_GROUP], "resources": ["*"]},
    {"verbs": ["deletecollection"], "apiGroups": ["apps"], "resources": ["deployments"]},
)
_METHODS = ("GET", "POST", "PUT", "PATCH", "DELETE")
_ODD_SHAPES = (
    "{root}{where}/{plural}/",
    "{root}{where}/{plural}/absent/",
    "{root}{where}/{plural}/absent/unknown",
    "{root}{where}/{plural}/absent/status/more",
    "{root}{where}/{plural}?watch=true",
    "{root}{where}/{plural}?watch=0",
    "{root}{where}/{plural}?fieldSelector=metadata.name%3Dabsent",
    "{root}{where}/{plural}/absent?watch=true",
    "{root}{where}/{plural}/a%2Fb",
    "{root}/watch{where}/{plural}",
    "{root}/watch{where}/{plural}/absent",
    "{root}/proxy{where}/{plural}/absent",
    "{root}/{plural}/absent",
    "{root}/namespaces/default/{plural}/absent",
    "{root}/namespaces//{plural}",
)
_ODDLY_ADDRESSED = ("configmaps", "secrets", "services", "nodes", "deployments", "widgets")
_OTHER_PATHS = """
    / /api /api/ /api/v1/ /api/v2 /api/v1/unknown /apis /apis/ /apis/apps /apis/apps/ /apis/apps/v9
    /apis/apps/v1/unknown /apis/unknown /apis/unknown/v1/things /healthz /healthz/ping /livez
    /livez/ping /readyz /version /version/ /metrics /openapi/v3 /openapi/v3/apis/batch/v1 /logs
    /openid/v1/jwks /.well-known/openid-configuration /unknown /api/v1/namespaces/fidelity
    /api/v1/namespaces/fidelity/status /api/v1/watch
"""


def setup() -> Iterator[Step]:
    """Yield the steps that create the namespaces, the user's rights and the CRDs."""

    def create(path: str, name: str, **fields: Any) -> Step:
        return Step(f"create {name}", "POST", path, {"metadata": {"name": name}, **fields})

    for name in (NAMESPACE, "limited"):
        yield create("/api/v1/namespaces", name)
    yield create(f"/api/v1/namespaces/{NAMESPACE}/serviceaccounts", "default")
    classes = "/apis/storage.k8s.io/v1/storageclasses"
    yield create(classes, "growing", provisioner="example.com/a", allowVolumeExpansion=True)
    yield create(f"{_RBAC}/namespaces/{NAMESPACE}/roles", FEW, rules=_RIGHTS)
    yield create(
        f"{_RBAC}/namespaces/{NAMESPACE}/rolebindings",
        FEW,
        roleRef={"kind": "Role", "name": FEW},
        subjects=[{"kind": "User", "name": FEW}],
    )
    path = f"/api/v1/namespaces/{NAMESPACE}/configmaps"
    yield Step("use the rights", "GET", path, token=FEW, until="ok")
    for crd in filter(is_installed, objects()):
        name = crd["metadata"]["name"]
        yield Step(f"create {name}", "POST", _CRDS, crd)
        yield Step(f"get {name}", "GET", f"{_CRDS}/{name}", until="Established=True")
        path = f"/apis/{INSTALLED_GROUP}/v1/{crd['spec']['names']['plural']}"
        yield Step(f"list {name}", "GET", path, until="ok")


def bootstrapped(client: Client) -> Iterator[Step]:
    """Yield reads of the objects that a new cluster has, the default roles among them."""
    for path in _BOOTSTRAPPED:
        yield Step("list", "GET", path)
        root, _, plural = path.rpartition("/")
        for item in client.get(path)["items"]:
            name, namespace = item["metadata"]["name"], item["metadata"].get("namespace")
            where = f"/namespaces/{namespace}" if namespace else ""
            yield Step(f"get {plural} {name}", "GET", f"{root}{where}/{plural}/{name}")


def discovery(resources: Sequence[Resource]) -> Iterator[Step]:
    roots = dict.fromkeys(resource.root for resource in resources)
    for path in (*roots, *dict.fromkeys(root.rpartition("/")[0] for root in roots), "/apis"):
        yield Step(path, "GET", path)
    for path in ("/api", "/apis"):
        yield Step(f"{path}, aggregated", "GET", path, accept=_AGGREGATED)


def urls(resources: Sequence[Resource]) -> Iterator[Step]:
    """Yield every verb on every URL shape. The names are of objects that do not exist."""
    for resource in resources:
        item = f"{resource.collection(NAMESPACE)}/absent"
        below = [f"{item}/{name}" for name in resource.subresources]
        for path in dict.fromkeys((resource.collection(NAMESPACE), item, *below)):
            yield from (_request(method, path, FEW) for method in _METHODS)
        yield from (_request("GET", path, ADMIN) for path in (item, *below))
        if resource.is_namespaced:
            yield _request("GET", resource.collection(""), FEW)
        if resource.plural in _ODDLY_ADDRESSED:
            where = f"/namespaces/{NAMESPACE}" if resource.is_namespaced else ""
            for shape in _ODD_SHAPES:
                path = shape.format(root=resource.root, where=where, plural=resource.plural)
                yield from (_request(method, path, FEW) for method in _METHODS)
                yield _request("GET", path, ADMIN)
            for method in ("HEAD", "OPTIONS"):
                yield from (_request(method, item, token) for token in (FEW, ADMIN))
    for path in _OTHER_PATHS.split():
        for token in (FEW, "", "wrong"):
            yield _request("GET", path, token)
        yield _request("POST", path, FEW)


def _request(method: str, path: str, token: str) -> Step:
    user = {ADMIN: "admin", "": "anonymous"}.get(token, token)
    what = f"{user}: {method} {path}"
    if method in ("GET", "HEAD", "OPTIONS"):
        return Step(what, method, path, token=token, code_only=True)
    path += f"{'&' if '?' in path else '?'}dryRun=All"
    body = None if method == "DELETE" else {"metadata": {"name": "absent"}}
    content_type = MERGE if method == "PATCH" else JSON
    return Step(what, method, path, body, content_type=content_type, token=token)
