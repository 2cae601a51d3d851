"""Create requests for any kube-apiserver: one object per kind, and invalid variants of each."""

import copy
import http.client
import json
import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import yaml

from kvstore_kube.kube_api.catalogue import BUILT_IN

OBJECTS = Path(__file__).parents[2] / "conformance" / "kube_answers" / "objects.yaml"
_PATHS = {(resource.api_version, resource.kind): resource for resource in BUILT_IN}
_CHOSEN = frozenset(
    {
        *("uid", "creationTimestamp", "resourceVersion", "time", "lastTransitionTime"),
        *("lastPhaseTransitionTime", "clusterIP", "clusterIPs"),
    }
)
"""Fields that the server assigns, or that depend on the time of the request."""
_MASKS = (
    (re.compile(r"kube-api-access-\w{5}"), "kube-api-access-xxxxx"),
    (re.compile(r"^h-[a-z0-9]{5}$"), "h-xxxxx"),
    (re.compile(r"0x[0-9a-f]{8,}"), "0xPOINTER"),
    (re.compile(r"\b[0-9a-f]{8}-[0-9a-f]{4}-4[0-9a-f]{3}-[0-9a-f]{4}-[0-9a-f]{12}\b"), "UID"),
)


@dataclass(frozen=True, slots=True)
class Case:
    """An object to create in a dry run."""

    name: str
    path: str
    body: dict[str, Any]


def cases() -> Iterator[Case]:
    """Yield each object, then its variants with one field removed or set to an invalid value."""
    for obj in yaml.safe_load_all(OBJECTS.read_text()):
        resource = _PATHS[obj["apiVersion"], obj["kind"]]
        root = f"/apis/{resource.api_version}" if resource.group else "/api/v1"
        where = "/namespaces/default" if resource.is_namespaced else ""
        path = f"{root}{where}/{resource.plural}?dryRun=All&fieldValidation=Strict"
        name = f"{obj['kind']} {obj['metadata']['name']}"
        yield Case(name, path, obj)
        for what, spoiled in _spoiled(obj):
            yield Case(f"{name}: {what}", path, spoiled)


def _spoiled(obj: dict[str, Any]) -> Iterator[tuple[str, dict[str, Any]]]:
    for place in _places(obj):
        if place[0] in ("apiVersion", "kind"):
            continue
        shown = ".".join(map(str, place))
        without = copy.deepcopy(obj)
        owner = _at(without, place[:-1])
        value = owner.pop(place[-1])
        yield f"without {shown}", without
        if isinstance(value, dict | list):
            continue
        for wrong in _wrong(value):
            changed = copy.deepcopy(obj)
            _at(changed, place[:-1])[place[-1]] = wrong
            yield f"{shown} = {json.dumps(wrong)}", changed
    yield "strange = 1", obj | {"strange": 1}


def _wrong(value: object) -> tuple[object, ...]:
    if isinstance(value, bool):
        return ("yes",)
    if isinstance(value, int | float):
        return (-1, 1_000_000)
    return ("Not Valid!", "")


def _places(value: Any, place: tuple[str | int, ...] = ()) -> Iterator[tuple[str | int, ...]]:
    parts = value.items() if isinstance(value, dict) else enumerate(value)
    for key, part in parts:
        yield (*place, key)
        if isinstance(part, dict | list):
            yield from _places(part, (*place, key))


def _at(value: Any, place: tuple[str | int, ...]) -> Any:
    for key in place:
        value = value[key]
    return value


def responses(
    connection: http.client.HTTPConnection, headers: Mapping[str, str]
) -> Iterator[tuple[Case, Any]]:
    """Yield a server's response to each case: the object, or the error's code and message."""
    for case in cases():
        body = json.dumps(case.body)
        connection.request("POST", case.path, body, {"Content-Type": "application/json", **headers})
        response = connection.getresponse()
        payload = json.loads(response.read())
        if response.status < http.client.BAD_REQUEST:
            yield case, masked(payload)
        else:
            yield case, masked({"code": response.status, "message": payload["message"]})


def default_roles(
    connection: http.client.HTTPConnection, headers: Mapping[str, str]
) -> dict[str, Any]:
    """Return the roles and bindings that a new cluster has, by kind, namespace and name."""
    found = {}
    for kind in ("ClusterRole", "ClusterRoleBinding", "Role", "RoleBinding"):
        resource = _PATHS["rbac.authorization.k8s.io/v1", kind]
        connection.request("GET", f"/apis/{resource.api_version}/{resource.plural}", None, headers)
        for item in json.loads(connection.getresponse().read())["items"]:
            metadata = item["metadata"]
            del metadata["managedFields"]
            name = f"{kind} {metadata.get('namespace', '')}/{metadata['name']}"
            found[name] = masked(item)
    return found


def masked(value: Any) -> Any:
    """Return a response without the parts that differ between any two servers.

    kube-apiserver validates an update's metadata several times and repeats the causes, so duplicate
    causes are removed.
    """
    if isinstance(value, dict):
        shown = {k: masked(child) for k, child in value.items() if k not in _CHOSEN}
        causes = shown.get("causes")
        if isinstance(causes, list):
            shown["causes"] = [cause for at, cause in enumerate(causes) if cause not in causes[:at]]
        return shown
    if isinstance(value, list):
        return [masked(item) for item in value]
    if isinstance(value, str):
        for pattern, shown in _MASKS:
            value = pattern.sub(shown, value)
    return value


def differences(expected: Any, got: Any, path: str = "") -> Iterator[str]:
    """Yield a line for each field in which two responses differ."""
    if isinstance(expected, dict) and isinstance(got, dict):
        for key in expected.keys() | got.keys():
            yield from differences(expected.get(key), got.get(key), f"{path}.{key}")
    elif isinstance(expected, list) and isinstance(got, list) and len(expected) == len(got):
        for index, (wanted, other) in enumerate(zip(expected, got, strict=True)):
            yield from differences(wanted, other, f"{path}[{index}]")
    elif expected != got:
        yield f"{path}: expected {expected!r}, got {got!r}"
