"""Custom resources are served from their definitions."""

import asyncio
from typing import Any

from kvstore_kube.apiserver.crd_controller import CustomResources
from kvstore_kube.kube_api.crd import established
from tests.support.kube_rights import Rights

PREFIX = "apiextensions.k8s.io/customresourcedefinitions"


def definition(plural: str, **version: Any) -> dict[str, Any]:
    names = {"plural": plural, "kind": plural.title()}
    versions = [{"name": "v1", "served": True, "storage": True, **version}]
    spec = {"group": "x.example", "names": names, "versions": versions}
    made = {"metadata": {"name": f"{plural}.x.example"}, "spec": spec}
    return established(made, [], "2001-01-01T00:00:00Z")


def test_changing_one_crd_does_not_rebuild_the_schemas_of_others() -> None:
    """Rebuilding all schemas on every change is slow when many large CRDs are installed."""
    rights = Rights()
    context = rights.context()
    custom = CustomResources(context)

    def served_after(plural: str, **version: Any) -> list[Any]:
        rights.put(f"{PREFIX}/{plural}", definition(plural, **version))
        asyncio.run(custom.refresh())
        return [context.resources.find("x.example", "v1", one) for one in ("first", "second")]

    served_after("first")
    first, second = served_after("second")
    assert first
    assert not second.deprecation
    again, changed = served_after("second", deprecated=True)
    assert again is first
    assert changed.deprecation
