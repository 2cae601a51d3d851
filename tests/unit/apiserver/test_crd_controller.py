"""Custom resources are served from their definitions."""

import asyncio
from typing import Any

import pytest

from kvstore_kube.apiserver.crd_controller import CustomResources
from kvstore_kube.kube_api.crd import custom_resources, established
from tests.support.kube.rights import Rights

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
        return [context.resources.find("x.example", "v1", plural) for plural in ("first", "second")]

    served_after("first")
    first, second = served_after("second")
    assert first
    assert not second.deprecation
    again, changed = served_after("second", deprecated=True)
    assert again is first
    assert changed.deprecation


def test_watches_end_when_the_spec_of_their_crd_changes() -> None:
    rights = Rights()
    context = rights.context()
    custom = CustomResources(context)

    def have_ended_after(changed: dict[str, Any]) -> list[bool]:
        prefixes = (f"{context.root}x.example/{plural}/" for plural in ("first", "first2"))
        watchers = [context.cache.watch(prefix, after=None) for prefix in prefixes]
        rights.put(f"{PREFIX}/first", changed)
        asyncio.run(custom.refresh())
        return [watcher is not None and watcher.has_ended for watcher in watchers]

    first = definition("first")
    assert have_ended_after(first) == [False, False]
    first["metadata"]["labels"] = {"a": "b"}
    assert have_ended_after(first) == [False, False]
    assert have_ended_after(definition("first", deprecated=True)) == [True, False]


@pytest.mark.parametrize(
    ("group", "plural", "version"),
    [
        ("networking.k8s.io", "networkpolicies", "v1"),
        ("apiextensions.k8s.io", "customresourcedefinitions", "v2"),  # it would share their keys
    ],
)
def test_a_crd_does_not_hide_a_built_in_kind(group: str, plural: str, version: str) -> None:
    resources = Rights().context().resources
    before = list(resources)
    made = definition(plural, name=version)
    made["spec"]["group"] = group
    resources.set_custom(custom_resources(made))
    assert list(resources) == before
