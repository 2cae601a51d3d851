"""What a server says that it serves: discovery and OpenAPI."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from tests.conformance.kube_differential.client import Client
from tests.conformance.kube_differential.sites import Schemas


@dataclass(frozen=True, slots=True)
class Resource:
    """An entry of discovery. `subresources` has their entries, by name."""

    api_version: str
    kind: str
    plural: str
    is_namespaced: bool
    verbs: Sequence[str]
    subresources: Mapping[str, Mapping[str, Any]]

    @property
    def root(self) -> str:
        return root_of(self.api_version)

    def collection(self, namespace: str) -> str:
        where = f"/namespaces/{namespace}" if self.is_namespaced and namespace else ""
        return f"{self.root}{where}/{self.plural}"


def root_of(api_version: str) -> str:
    return f"/apis/{api_version}" if "/" in api_version else f"/api/{api_version}"


def served(client: Client) -> tuple[list[Resource], Schemas]:
    """Return the resources of all groups and versions, and their schemas."""
    groups = client.get("/apis")["groups"]
    resources, schemas = [], {}
    for api_version in ("v1", *(v["groupVersion"] for group in groups for v in group["versions"])):
        root = root_of(api_version)
        schemas.update(client.get(f"/openapi/v3{root}")["components"]["schemas"])
        entries = {entry["name"]: entry for entry in client.get(root)["resources"]}
        for name, entry in sorted(entries.items()):
            if "/" not in name:
                below = {
                    other.partition("/")[2]: subresource
                    for other, subresource in sorted(entries.items())
                    if other.startswith(f"{name}/")
                }
                kind, verbs = entry["kind"], entry["verbs"]
                resources.append(
                    Resource(api_version, kind, name, entry["namespaced"], verbs, below)
                )
    return resources, Schemas(schemas)
