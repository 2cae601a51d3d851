"""The laws of server-side apply and of strategic merge patch."""

from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from kvstore_kube.kube_api.apply import Manager, Writer, applied, updated
from kvstore_kube.kube_api.apply.managers import read
from kvstore_kube.kube_api.apply.shapes import shape_of
from kvstore_kube.kube_api.apply.structure import field_set
from kvstore_kube.kube_api.errors import ApiError
from kvstore_kube.kube_api.schema import Schema, definition
from kvstore_kube.kube_api.strategic_patch import strategic_merge_patch

WIDGET = Schema(
    {
        "type": "object",
        "properties": {
            "apiVersion": {"type": "string"},
            "kind": {"type": "string"},
            "metadata": {"type": "object", "properties": {"name": {"type": "string"}}},
            "spec": {
                "type": "object",
                "properties": {
                    "size": {"type": "integer"},
                    "labels": {"type": "object", "additionalProperties": {"type": "string"}},
                    "whole": {
                        "type": "object",
                        "additionalProperties": {"type": "string"},
                        "x-kubernetes-map-type": "atomic",
                    },
                    "set": {
                        "type": "array",
                        "items": {"type": "string"},
                        "x-kubernetes-list-type": "set",
                    },
                    "parts": {
                        "type": "array",
                        "x-kubernetes-list-type": "map",
                        "x-kubernetes-list-map-keys": ["name"],
                        "items": {
                            "type": "object",
                            "properties": {
                                "name": {"type": "string"},
                                "value": {"type": "integer"},
                                "other": {"type": "integer"},
                            },
                        },
                    },
                },
            },
        },
    }
)
NAMES = st.sampled_from(["a", "b", "c"])
SMALL = st.integers(0, 2)
PARTS = st.lists(NAMES, unique=True, min_size=1, max_size=3).flatmap(
    lambda names: st.tuples(
        *(
            st.fixed_dictionaries(
                {"name": st.just(name)}, optional={"value": SMALL, "other": SMALL}
            )
            for name in names
        )
    ).map(list)
)
# Nothing is empty: as in Kubernetes, nobody can own an empty list, and an object that is applied as
# `{}` becomes null when its last field goes. tests/unit/kube_api/test_apply.py has these cases.
SPECS = st.fixed_dictionaries(
    {},
    optional={
        "size": SMALL,
        "labels": st.dictionaries(NAMES, NAMES, min_size=1, max_size=2),
        "whole": st.dictionaries(NAMES, NAMES, max_size=2),
        "set": st.lists(NAMES, unique=True, min_size=1, max_size=3),
        "parts": PARTS,
    },
).filter(bool)


def widget(spec: dict[str, Any]) -> dict[str, Any]:
    return {"apiVersion": "e.io/v1", "kind": "Widget", "metadata": {"name": "w"}, "spec": spec}


CONFIGS = SPECS.map(widget)


def writer(name: str, operation: str = "Apply") -> Writer:
    version = "" if operation == "Apply" else "e.io/v1"
    return Writer(Manager(name, operation, version), "e.io/v1", "2026-01-01T00:00:00Z")


def apply(config: Any, live: Any, name: str, *, force: bool = True) -> dict[str, Any]:
    return applied(config, live, WIDGET, writer(name), force=force)


def owned(obj: dict[str, Any], name: str, operation: str = "Apply") -> frozenset[Any]:
    managers = read(obj["metadata"].get("managedFields"))
    found = managers.get(writer(name, operation).manager)
    return found.paths if found else frozenset()


def spec_paths(obj: dict[str, Any]) -> frozenset[Any]:
    return frozenset(path for path in field_set(obj, shape_of(WIDGET)) if path[0] == "f:spec")


def there(obj: dict[str, Any]) -> set[Any]:
    """Return every path in the object, including those of intermediate fields."""
    return {path[:length] for path in spec_paths(obj) for length in range(1, len(path) + 1)}


@settings(max_examples=60, deadline=None)
@given(CONFIGS, CONFIGS, CONFIGS)
def test_applying_again_changes_nothing(first: Any, second: Any, third: Any) -> None:
    obj = apply(second, apply(first, None, "one"), "two")
    obj = apply(third, obj, "one")
    assert apply(third, obj, "one") == obj


@pytest.mark.slow
@settings(max_examples=60, deadline=None)
@given(CONFIGS, CONFIGS)
def test_applied_fields_are_set_and_owned_by_their_manager(first: Any, second: Any) -> None:
    obj = apply(second, apply(first, None, "one"), "two")
    assert owned(obj, "two") == spec_paths(second)
    assert spec_paths(second) <= there(obj)
    again = apply(second, obj, "two", force=False)  # no other manager owns a different value
    assert again["spec"] == obj["spec"]


@pytest.mark.slow
@settings(max_examples=60, deadline=None)
@given(CONFIGS, CONFIGS)
def test_fields_without_an_owner_are_removed(first: Any, second: Any) -> None:
    obj = apply(second, apply(first, None, "one"), "two")
    empty = {key: value for key, value in widget({}).items() if key != "spec"}
    obj = apply(empty, apply(empty, obj, "one"), "two")
    assert not obj.get("spec")
    assert "managedFields" not in obj["metadata"]


@pytest.mark.slow
@settings(max_examples=60, deadline=None)
@given(CONFIGS, CONFIGS)
def test_without_force_an_apply_succeeds_or_names_another_owner_of_another_value(
    first: Any, second: Any
) -> None:
    live = apply(first, None, "one")
    try:
        obj = apply(second, live, "two", force=False)
    except ApiError as refused:
        causes = (refused.details or {})["causes"]
        assert causes
        assert {cause["message"] for cause in causes} == {'conflict with "one"'}
        return
    assert owned(obj, "one") == owned(live, "one")


@pytest.mark.slow
@settings(max_examples=60, deadline=None)
@given(CONFIGS, CONFIGS)
def test_an_update_owns_its_changes_and_missing_fields_have_no_owner(
    first: Any, second: Any
) -> None:
    live = apply(first, None, "one")
    obj = updated(second, live, WIDGET, writer("two", "Update"))
    assert not owned(obj, "one") & owned(obj, "two", "Update")
    assert owned(obj, "one") | owned(obj, "two", "Update") <= there(obj)


POD = definition("io.k8s.api.core.v1.Pod")
CONTAINERS = st.lists(NAMES, unique=True, max_size=3).map(
    lambda names: [{"name": name, "image": name} for name in names]
)
PODS = st.fixed_dictionaries(
    {
        "metadata": st.fixed_dictionaries(
            {}, optional={"labels": st.dictionaries(NAMES, NAMES), "finalizers": st.just(["a/b"])}
        ),
        "spec": st.fixed_dictionaries(
            {"containers": CONTAINERS}, optional={"nodeName": NAMES, "tolerations": st.just([])}
        ),
    }
)


@settings(max_examples=60, deadline=None)
@given(PODS, PODS)
def test_a_strategic_patch_applied_twice_is_applied_once(live: Any, patch: Any) -> None:
    once = strategic_merge_patch(live, patch, POD)
    assert strategic_merge_patch(once, patch, POD) == once


@settings(max_examples=60, deadline=None)
@given(PODS)
def test_an_object_as_a_patch_of_itself_or_of_nothing_gives_the_object(pod: Any) -> None:
    assert strategic_merge_patch(pod, pod, POD) == pod
    assert strategic_merge_patch({}, pod, POD) == pod
    assert strategic_merge_patch(pod, {}, POD) == pod


@settings(max_examples=60, deadline=None)
@given(PODS, PODS)
def test_a_strategic_patch_leaves_elements_that_it_does_not_name(live: Any, patch: Any) -> None:
    merged = strategic_merge_patch(live, patch, POD)["spec"]["containers"]
    named = {
        container["name"]
        for container in (*live["spec"]["containers"], *patch["spec"]["containers"])
    }
    assert {container["name"] for container in merged} == named
    assert len(merged) == len(named)
