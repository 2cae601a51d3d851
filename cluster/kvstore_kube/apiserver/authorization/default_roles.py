"""The bootstrap RBAC policy: the default roles and bindings of the current release.

They come from `kube_api/data`, and are those of the release's default feature gates.
"""

from collections.abc import Iterator

from kvstore_kube.kube_api import release
from kvstore_kube.kube_api.objects import JsonObject

GROUP = "rbac.authorization.k8s.io"
API_VERSION = f"{GROUP}/v1"
AUTOUPDATE = "rbac.authorization.kubernetes.io/autoupdate"
CONTROLLER = "system:controller:"
_AGGREGATED = {
    "view": ("system:aggregate-to-view",),
    "edit": ("system:aggregate-to-edit", "view"),
    "admin": ("system:aggregate-to-admin", "edit"),
}
"""The user-facing roles, and the roles that each aggregates."""
_NODE = "/system:node"


def objects(*, binds_nodes: bool = True) -> Iterator[JsonObject]:
    """Yield the cluster-wide roles and bindings, except those of controllers."""
    rules = {key: _rules(text) for key, text in _rows("roles", of_controllers=False)}
    for key, own in rules.items():
        yield _role(key, own)
    for name, parts in _AGGREGATED.items():
        # Aggregate here, because the ClusterRole aggregation controller may not be running.
        key = f"/{name}"
        rules[key] = [rule for part in parts for rule in rules[f"/{part}"]]
        selector = {"matchLabels": {_aggregates_to(name): "true"}}
        yield _role(key, rules[key]) | {"aggregationRule": {"clusterRoleSelectors": [selector]}}
    for key, text in _rows("role_bindings", of_controllers=False):
        yield binding_of_nodes() if key == _NODE and binds_nodes else _binding(key, text)


def binding_of_nodes() -> JsonObject:
    """Return the binding that lets kubelets work without the Node authorizer."""
    return _binding(_NODE, "system:node Group:system:nodes")


def metrics_reader() -> JsonObject:
    """Return the role that adds `kubectl top` to `view`, `edit` and `admin`."""
    role = _role("/system:kvstore:metrics-reader", _rules("get list | metrics.k8s.io | nodes pods"))
    role["metadata"]["labels"][_aggregates_to("view")] = "true"
    return role


def node_rules() -> list[JsonObject]:
    """Return the rules of `system:node`."""
    return _rules(release.table("roles", release.current().minor)[_NODE])


def objects_of_controllers() -> Iterator[JsonObject]:
    """Yield the roles and bindings of controllers, and the namespaced ones."""
    for key, text in _rows("roles", of_controllers=True):
        yield _role(key, _rules(text))
    for key, text in _rows("role_bindings", of_controllers=True):
        yield _binding(key, text)


def _rows(table: str, *, of_controllers: bool) -> Iterator[tuple[str, str]]:
    for key, text in release.table(table, release.current().minor).items():
        namespace, _, name = key.partition("/")
        if bool(namespace or name.startswith(CONTROLLER)) == of_controllers:
            yield key, text


def _rules(text: str) -> list[JsonObject]:
    return [_rule(rule_text) for rule_text in text.split("; ")]


def _rule(text: str) -> JsonObject:
    verbs, *about = (part.split() for part in text.split("|"))
    if len(about) == 1:
        return {"verbs": verbs, "nonResourceURLs": about[0]}
    groups = ["" if group == "-" else group for group in about[0]]
    rule: JsonObject = {"verbs": verbs, "apiGroups": groups, "resources": about[1]}
    return rule | ({"resourceNames": about[2]} if about[2:] else {})


def _aggregates_to(role: str) -> str:
    return f"{GROUP}/aggregate-to-{role}"


def _head(kind: str, key: str) -> JsonObject:
    namespace, _, name = key.partition("/")
    metadata: JsonObject = {
        "name": name,
        "labels": {"kubernetes.io/bootstrapping": "rbac-defaults"},
        "annotations": {AUTOUPDATE: "true"},
    }
    if namespace:
        metadata["namespace"] = namespace
    scope = "" if namespace else "Cluster"
    return {"apiVersion": API_VERSION, "kind": f"{scope}{kind}", "metadata": metadata}


def _role(key: str, rules: list[JsonObject]) -> JsonObject:
    role: JsonObject = _head("Role", key) | {"rules": rules}
    for whole, parts in _AGGREGATED.items():
        if role["metadata"]["name"] in parts:
            role["metadata"]["labels"][_aggregates_to(whole)] = "true"
    return role


def _binding(key: str, text: str) -> JsonObject:
    role, *subjects = text.split()
    binding = _head("RoleBinding", key)
    return binding | {
        "roleRef": {
            "apiGroup": GROUP,
            "kind": binding["kind"].removesuffix("Binding"),
            "name": role,
        },
        "subjects": [_subject(*subject.split(":", 1)) for subject in subjects],
    }


def _subject(kind: str, name: str) -> JsonObject:
    if kind == "ServiceAccount":
        namespace, _, name = name.partition("/")
        return {"kind": kind, "name": name, "namespace": namespace}
    return {"apiGroup": GROUP, "kind": kind, "name": name}
