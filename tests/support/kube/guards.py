"""Authorization and admission checks for any kube-apiserver: all combinations in `guards.yaml`."""

import base64
import http.client
import itertools
import json
import time
from collections.abc import Iterator
from typing import Any
from urllib.parse import quote

import yaml

from tests.support.kube.answers import OBJECTS, masked
from tests.support.kube.conversation import ADMIN

LISTED = OBJECTS.with_name("guards.yaml")
RBAC = "rbac.authorization.k8s.io"
ROLES = f"/apis/{RBAC}/v1/clusterroles"
BINDINGS = f"/apis/{RBAC}/v1/clusterrolebindings"
REQUESTS = "/apis/certificates.k8s.io/v1/certificatesigningrequests"
REVIEWS = "/apis/authorization.k8s.io/v1/subjectaccessreviews"
WRITERS = "writers"
LAST = "zz-last"
"""The last user to be bound: once it is authorized, the server has seen all bindings."""
WAIT_S = 30.0
CREATED = (http.client.OK, http.client.CREATED)


class Guards:
    """Creates the roles, namespaces and CSRs on one server, and runs the checks against it."""

    def __init__(self, connection: http.client.HTTPConnection) -> None:
        self._connection = connection
        self._listed = yaml.safe_load(LISTED.read_text())

    def responses(self) -> Iterator[tuple[str, Any]]:
        """Yield each check with its result: the allowed users, or the error's code and message."""
        self._make_holders()
        self._make_namespaces()
        yield from self._rights()
        yield from self._grants()
        yield from self._pods()
        yield from self._certificates()

    def _rights(self) -> Iterator[tuple[str, Any]]:
        """Yield, for each action, the users who may perform it."""
        actions = self._listed["actions"]
        wanted: list[tuple[str, dict[str, Any]]] = [
            (
                " ".join([verb, *resource.values(), name and f"named {name}"]).strip(),
                {"resourceAttributes": {"verb": verb, "name": name, **resource}},
            )
            for verb, resource, name in itertools.product(
                actions["verbs"], actions["resources"], actions["names"]
            )
        ]
        wanted += [
            (f"{verb} {path}", {"nonResourceAttributes": {"verb": verb, "path": path}})
            for verb, path in itertools.product(("get", "post"), actions["paths"])
        ]
        for what, attributes in wanted:
            yield what, [user for user in self._listed["holders"] if self._may(user, attributes)]

    def _may(self, user: str, attributes: dict[str, Any]) -> bool:
        _, result, _ = self._send("POST", REVIEWS, {"spec": {"user": user, **attributes}})
        return bool(result["status"]["allowed"])

    def _grants(self) -> Iterator[tuple[str, Any]]:
        """Let each user try to grant each other user's permissions, by a role and by a binding."""
        for user, (other, rules) in itertools.product(
            self._listed["holders"], self._listed["holders"].items()
        ):
            role = {"metadata": {"name": "new"}, "rules": rules}
            yield f"{user} writes: {other}", self._tried("POST", ROLES, role, user)
            yield (
                f"{user} binds: {other}",
                self._tried("POST", BINDINGS, _binding(other, "new"), user),
            )
        everything = {"clusterRoleSelectors": [{"matchLabels": {"a": "b"}}]}
        for user in self._listed["holders"]:
            role = {"metadata": {"name": "new"}, "aggregationRule": everything}
            yield f"{user} aggregates", self._tried("POST", ROLES, role, user)

    def _pods(self) -> Iterator[tuple[str, Any]]:
        """Create each pod in each namespace."""
        for guard, namespaces in self._listed["namespaces"].items():
            changes = self._listed["changes"][guard]
            for namespace, change in itertools.product(namespaces, changes):
                pod = {"metadata": {"name": "a"}, "spec": self._listed["pod"] | change}
                path = f"/api/v1/namespaces/{namespace}/pods"
                yield f"a pod in {namespace}: {json.dumps(change)}", self._tried("POST", path, pod)

    def _certificates(self) -> Iterator[tuple[str, Any]]:
        """Submit CSRs, and let each user try to approve them."""
        listed = self._listed["certificates"]
        for signer, usages, subject in itertools.product(
            listed["signers"], listed["usages"], listed["subjects"]
        ):
            request = _request("new", signer, usages, listed["subjects"][subject])
            what = f"a certificate of {signer} for {subject}: {usages}"
            yield what, self._tried("POST", REQUESTS, request)
        approval = {"type": "Approved", "status": "True", "reason": "Test", "message": "yes"}
        subject = next(iter(listed["subjects"].values()))
        for number, signer in enumerate(("kubernetes.io/kube-apiserver-client", "example.com/a")):
            path = f"{REQUESTS}/{number}"
            made = self._made(REQUESTS, _request(str(number), signer, ["client auth"], subject))
            approved = made | {"status": {"conditions": [approval]}}
            for user in self._listed["holders"]:
                result = self._tried("PUT", f"{path}/approval", approved, user)
                yield f"{user} approves for {signer}", result

    def _make_holders(self) -> None:
        holders = {**self._listed["holders"], WRITERS: self._listed[WRITERS]}
        holders[LAST] = [{"nonResourceURLs": ["/last"], "verbs": ["get"]}]
        for name, rules in holders.items():
            self._made(ROLES, {"metadata": {"name": name}, "rules": rules})
        for name in holders:
            subject = {"kind": "Group" if name == WRITERS else "User", "name": name}
            binding = _binding(name, name) | {"subjects": [{"apiGroup": RBAC, **subject}]}
            self._made(BINDINGS, binding)
        last = {"nonResourceAttributes": {"verb": "get", "path": "/last"}}
        self._wait("rights", lambda: self._may(LAST, last))

    def _make_namespaces(self) -> None:
        namespaces = self._listed["namespaces"]
        for name, has in itertools.chain(*(group.items() for group in namespaces.values())):
            labels = has.get("labels", {})
            self._made("/api/v1/namespaces", {"metadata": {"name": name, "labels": labels}})
            path = f"/api/v1/namespaces/{name}"
            account = {"metadata": {"name": "default"}}
            self._send("POST", f"{path}/serviceaccounts", account)  # it may exist already
            if hard := has.get("quota"):
                spec = {"hard": hard, "scopes": has.get("scopes", [])}
                quotas = f"{path}/resourcequotas"
                made = self._made(quotas, {"metadata": {"name": "quota"}, "spec": spec})
                # No quota controller runs, so set the usage by hand.
                made["status"] = {"hard": hard, "used": dict.fromkeys(hard, "0")}
                self._send("PUT", f"{quotas}/quota/status", made)
            if limits := has.get("limits"):
                limit_range = {"metadata": {"name": "limits"}, "spec": {"limits": limits}}
                self._made(f"{path}/limitranges", limit_range)
        # Wait for admission to see the limit ranges and quotas.
        minimal = {"metadata": {"name": "a"}, "spec": self._listed["pod"]}
        huge = {"cpu": "9", "memory": "9Gi"}
        container = self._listed["pod"]["containers"][0] | {"resources": {"limits": huge}}
        large = minimal | {"spec": self._listed["pod"] | {"containers": [container]}}
        for name, pod in (("quota", large), ("full", minimal), ("limits", large)):
            path = f"/api/v1/namespaces/{name}/pods"
            self._wait(name, lambda path=path, pod=pod: self._tried("POST", path, pod) != "allowed")

    def _wait(self, what: str, holds: Any) -> None:
        deadline = time.monotonic() + WAIT_S
        while not holds():
            assert time.monotonic() < deadline, f"not in time: {what}"
            time.sleep(0.05)

    def _made(self, path: str, body: dict[str, Any]) -> Any:
        code, result, _ = self._send("POST", path, body)
        assert code == http.client.CREATED, result
        return result

    def _tried(self, method: str, path: str, body: dict[str, Any], user: str = "") -> Any:
        """Make a dry-run request; return `allowed` or the error, with any warnings."""
        code, result, warnings = self._send(method, f"{path}?dryRun=All", body, user)
        outcome = "allowed" if code in CREATED else masked(f"{code} {result['message']}")
        return [outcome, *warnings] if warnings else outcome

    def _send(
        self, method: str, path: str, body: dict[str, Any], user: str = ""
    ) -> tuple[int, Any, list[str]]:
        headers = {"Authorization": f"Bearer {ADMIN}", "Content-Type": "application/json"}
        if user:
            headers |= {"Impersonate-User": user, "Impersonate-Group": WRITERS}
        self._connection.request(method, quote(path, safe="/?=&"), json.dumps(body), headers)
        response = self._connection.getresponse()
        warnings = response.headers.get_all("Warning") or []
        return response.status, json.loads(response.read()), warnings


def _binding(role: str, name: str) -> dict[str, Any]:
    return {
        "metadata": {"name": name},
        "roleRef": {"apiGroup": RBAC, "kind": "ClusterRole", "name": role},
        "subjects": [{"apiGroup": RBAC, "kind": "User", "name": "ann"}],
    }


def _request(name: str, signer: str, usages: list[str], pem: str) -> dict[str, Any]:
    encoded = base64.b64encode(pem.encode()).decode()
    spec = {"signerName": signer, "usages": usages, "request": encoded}
    return {"metadata": {"name": name}, "spec": spec}
