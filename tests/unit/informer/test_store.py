"""A store's indexes stay consistent with its objects."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from kvstore_kube.informer.store import Store, key_of
from kvstore_kube.kube_api.objects import JsonObject


def thing(name: str, version: int, color: str = "red") -> JsonObject:
    metadata = {"namespace": "n", "name": name, "resourceVersion": str(version)}
    return {"metadata": metadata, "color": color}


OPERATIONS = st.lists(
    st.tuples(
        st.sampled_from(["put", "remove", "replace"]),
        st.sampled_from("abcd"),
        st.sampled_from(["red", "blue"]),
    )
)


@pytest.mark.slow
@given(OPERATIONS)
def test_an_index_equals_a_search_of_all_objects(operations: list[tuple[str, str, str]]) -> None:
    store = Store()
    store.add_index("color", lambda obj: [obj["color"]])
    model: dict[str, JsonObject] = {}
    for version, (operation, name, color) in enumerate(operations):
        value = thing(name, version, color)
        if operation == "put":
            store.put(value)
            model[key_of(value)] = value
        elif operation == "remove":
            change = store.remove(key_of(value))
            assert (change is None) == (model.pop(key_of(value), None) is None)
        else:
            store.replace([value])
            model = {key_of(value): value}
    assert store.all() == [model[key] for key in sorted(model)]
    for color in ("red", "blue"):
        expected = [model[key] for key in sorted(model) if model[key]["color"] == color]
        assert store.by_index("color", color) == expected


def test_replace_reports_added_changed_and_removed_objects() -> None:
    store = Store()
    store.replace([thing("same", 1), thing("changed", 2), thing("gone", 3)])
    changes = store.replace([thing("same", 1), thing("changed", 4), thing("new", 5)])
    received = {
        change.object["metadata"]["name"]: (change.old is not None, change.new is not None)
        for change in changes
    }
    assert received == {"changed": (True, True), "gone": (True, False), "new": (False, True)}


def test_replace_reports_other_content_under_a_version_that_a_restore_has_reused() -> None:
    store, restored = Store(), thing("a", 1) | {"data": "other"}
    store.replace([thing("a", 1)])
    assert [change.new for change in store.replace([restored])] == [restored]
