"""The bootstrap RBAC policy: the default roles and bindings of kube-apiserver 1.33.

The roles are written as text in `user_facing`, `components` and `controllers`: a role's name,
followed by its rules, indented, one per line.

    verbs | groups | resources              `-` stands for the core group
    verbs | groups | resources | names
    verbs | paths

A line with more indentation continues the rule above it.
"""

from collections.abc import Iterator, Sequence

from kvstore_kube.apiserver.authorization.default_roles import components, controllers, user_facing
from kvstore_kube.kube_api.objects import JsonObject

GROUP = "rbac.authorization.k8s.io"
API_VERSION = f"{GROUP}/v1"
AUTOUPDATE = "rbac.authorization.kubernetes.io/autoupdate"
CONTROLLER = "system:controller:"
SYSTEM = "kube-system"
_RULE, _REST = "  ", "      "
_AGGREGATED = {
    "view": ("system:aggregate-to-view",),
    "edit": ("system:aggregate-to-edit", "view"),
    "admin": ("system:aggregate-to-admin", "edit"),
}
"""The user-facing roles, and the roles that each aggregates."""
_SUBJECTS = {
    "cluster-admin": ("Group system:masters",),
    "system:basic-user": ("Group system:authenticated",),
    "system:discovery": ("Group system:authenticated",),
    "system:public-info-viewer": ("Group system:authenticated", "Group system:unauthenticated"),
    "system:monitoring": ("Group system:monitoring",),
    "system:service-account-issuer-discovery": ("Group system:serviceaccounts",),
    "system:kube-controller-manager": ("User system:kube-controller-manager",),
    "system:kube-scheduler": ("User system:kube-scheduler",),
    "system:volume-scheduler": ("User system:kube-scheduler",),
    "system:kube-dns": ("ServiceAccount kube-dns",),
    "system:node-proxier": ("User system:kube-proxy",),
    # kube-apiserver uses the Node authorizer instead, which limits a node to its own pods.
    "system:node": ("Group system:nodes",),
}
_READER = "extension-apiserver-authentication-reader"
_LOCKING = "system::leader-locking-"
_NAMESPACED_SUBJECTS = {
    _READER: ("User system:kube-controller-manager", "User system:kube-scheduler"),
    f"{_LOCKING}kube-controller-manager": (
        "User system:kube-controller-manager",
        "ServiceAccount kube-controller-manager",
        "ServiceAccount leader-election-controller",
    ),
    f"{_LOCKING}kube-scheduler": (
        "User system:kube-scheduler",
        "ServiceAccount kube-scheduler",
    ),
}


def objects() -> Iterator[JsonObject]:
    """Yield the cluster-wide roles and bindings, except those of controllers."""
    rules = dict(_roles(user_facing.ROLES + components.ROLES))
    for name, own in rules.items():
        yield _role(name, own)
    for name, parts in _AGGREGATED.items():
        # Aggregate here, because the ClusterRole aggregation controller may not be running.
        rules[name] = [rule for part in parts for rule in rules[part]]
        selector = {"matchLabels": {_aggregates_to(name): "true"}}
        yield _role(name, rules[name]) | {"aggregationRule": {"clusterRoleSelectors": [selector]}}
    for name, subjects in _SUBJECTS.items():
        yield _binding(name, subjects)


def objects_of_controllers() -> Iterator[JsonObject]:
    """Yield the roles and bindings of controllers, and the namespaced ones."""
    for name, own in _roles(controllers.ROLES):
        yield _role(f"{CONTROLLER}{name}", own)
        yield _binding(f"{CONTROLLER}{name}", [f"ServiceAccount {name}"])
    for path, rules in _roles(components.NAMESPACED):
        namespace, _, name = path.partition("/")
        yield _role(name, rules, namespace)
        account = f"ServiceAccount {name.removeprefix(CONTROLLER)}"
        subjects = _NAMESPACED_SUBJECTS.get(name, (account,))
        yield _binding(name, subjects, namespace)


def _roles(text: str) -> Iterator[tuple[str, list[JsonObject]]]:
    """Parse roles in the text format above; yield each name with its rules."""
    name, lines = "", list[str]()
    for line in text.splitlines():
        if line.startswith(_REST):
            lines[-1] += line[len(_REST) - 1 :]
        elif line.startswith(_RULE):
            lines.append(line)
        else:
            if name:
                yield name, [_rule(one) for one in lines]
            name, lines = line, []
    yield name, [_rule(one) for one in lines]


def _rule(line: str) -> JsonObject:
    verbs, *about = (part.split() for part in line.split("|"))
    if len(about) == 1:
        return {"verbs": verbs, "nonResourceURLs": about[0]}
    groups = ["" if group == "-" else group for group in about[0]]
    rule: JsonObject = {"verbs": verbs, "apiGroups": groups, "resources": about[1]}
    return rule | ({"resourceNames": about[2]} if about[2:] else {})


def _aggregates_to(role: str) -> str:
    return f"{GROUP}/aggregate-to-{role}"


def _head(kind: str, name: str, namespace: str) -> JsonObject:
    metadata: JsonObject = {
        "name": name,
        "labels": {"kubernetes.io/bootstrapping": "rbac-defaults"},
        "annotations": {AUTOUPDATE: "true"},
    }
    if namespace:
        metadata["namespace"] = namespace
    scope = "" if namespace else "Cluster"
    return {"apiVersion": API_VERSION, "kind": f"{scope}{kind}", "metadata": metadata}


def _role(name: str, rules: list[JsonObject], namespace: str = "") -> JsonObject:
    role: JsonObject = _head("Role", name, namespace) | {"rules": rules}
    for whole, parts in _AGGREGATED.items():
        if name in parts:
            role["metadata"]["labels"][_aggregates_to(whole)] = "true"
    return role


def _binding(role: str, subjects: Sequence[str], namespace: str = "") -> JsonObject:
    name = f"system::{role}" if role == _READER else role
    binding = _head("RoleBinding", name, namespace)
    kind = "Role" if namespace else "ClusterRole"
    return binding | {
        "roleRef": {"apiGroup": GROUP, "kind": kind, "name": role},
        "subjects": [_subject(*subject.split()) for subject in subjects],
    }


def _subject(kind: str, name: str) -> JsonObject:
    if kind == "ServiceAccount":
        return {"kind": kind, "name": name, "namespace": SYSTEM}
    return {"apiGroup": GROUP, "kind": kind, "name": name}
