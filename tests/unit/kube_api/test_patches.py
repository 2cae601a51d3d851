"""JSON Patch and JSON Merge Patch."""

from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from kvstore_kube.kube_api.errors import ApiError
from kvstore_kube.kube_api.objects import same
from kvstore_kube.kube_api.patches import json_patch, merge_difference, merge_patch


@pytest.mark.parametrize(
    ("operations", "result"),
    [
        ([{"op": "add", "path": "/c", "value": 1}], {"a": [1, 2], "b": {"x/y": 1}, "c": 1}),
        ([{"op": "add", "path": "/a/-", "value": 3}], {"a": [1, 2, 3], "b": {"x/y": 1}}),
        ([{"op": "add", "path": "/a/0", "value": 0}], {"a": [0, 1, 2], "b": {"x/y": 1}}),
        ([{"op": "remove", "path": "/b/x~1y"}], {"a": [1, 2], "b": {}}),
        ([{"op": "move", "from": "/a/0", "path": "/b/z"}], {"a": [2], "b": {"x/y": 1, "z": 1}}),
        ([{"op": "copy", "from": "/a", "path": "/b"}], {"a": [1, 2], "b": [1, 2]}),
        ([{"op": "replace", "path": "", "value": 5}], 5),
        ([{"op": "test", "path": "/none", "value": None}], {"a": [1, 2], "b": {"x/y": 1}}),
        # Laxer than the RFC, as Go's library is:
        ([{"op": "replace", "path": "/b/n", "value": 1}], {"a": [1, 2], "b": {"x/y": 1, "n": 1}}),
        ([{"op": "copy", "from": "/none", "path": "/b"}], {"a": [1, 2], "b": None}),
        ([{"op": "add", "path": "/b"}], {"a": [1, 2], "b": None}),
    ],
)
def test_operations_change_a_copy(operations: list[Any], result: Any) -> None:
    target = {"a": [1, 2], "b": {"x/y": 1}}
    assert json_patch(target, operations) == result
    assert target == {"a": [1, 2], "b": {"x/y": 1}}


@pytest.mark.parametrize(
    "operation",
    [
        {"op": "remove", "path": "/none"},
        {"op": "replace", "path": "/none/x", "value": 1},
        {"op": "replace", "path": "/a/9", "value": 1},
        {"op": "add", "path": "/none/x", "value": 1},
        {"op": "add", "path": "/a/9", "value": 1},
        {"op": "add", "path": "/a/x", "value": 1},
        {"op": "test", "path": "/one", "value": True},
        {"op": "nonsense", "path": "/a"},
        {"op": "add", "path": "a", "value": 1},
        {"op": "move", "from": "/b", "path": "/b/c"},
    ],
)
def test_an_operation_that_does_not_apply_is_unprocessable(operation: dict[str, Any]) -> None:
    with pytest.raises(ApiError) as refused:
        json_patch({"a": [1, 2], "b": {}, "one": 1}, [operation])
    assert refused.value.code == 422
    assert refused.value.message == "the server rejected our request due to an error in our request"


@pytest.mark.slow
def test_copies_of_copies_are_limited() -> None:
    doubling = [{"op": "copy", "from": "", "path": f"/{at}"} for at in range(64)]
    with pytest.raises(ApiError) as refused:
        json_patch({"a": 1}, doubling)
    assert refused.value.code == 422


def test_copies_are_limited_in_bytes() -> None:
    copies = [{"op": "copy", "from": "/a", "path": f"/{at}"} for at in range(4)]
    target = {"a": "x" * 1_000_000}
    assert len(json_patch(target, copies[:3])) == 4
    with pytest.raises(ApiError) as refused:
        json_patch(target, copies)
    assert refused.value.code == 422


def test_an_edit_reaches_neither_the_source_of_a_copy_nor_the_patch() -> None:
    patch = [
        {"op": "add", "path": "/a", "value": []},
        {"op": "copy", "from": "/a", "path": "/b"},
        {"op": "replace", "path": "/c", "value": []},
        *({"op": "add", "path": f"/{name}/-", "value": name} for name in "abc"),
    ]
    for _ in range(2):  # as after a conflict
        assert json_patch({}, patch) == {"a": ["a"], "b": ["b"], "c": ["c"]}


def test_a_merge_patch_removes_by_null_and_replaces_lists() -> None:
    target = {"a": {"b": 1, "c": 2}, "l": [1]}
    assert merge_patch(target, {"a": {"b": None}, "l": [2], "n": {"x": None}}) == {
        "a": {"c": 2},
        "l": [2],
        "n": {},
    }


_VALUES = st.recursive(
    st.booleans() | st.integers(0, 2) | st.text("ab", max_size=1),
    lambda inner: st.lists(inner, max_size=2) | st.dictionaries(st.sampled_from("abc"), inner),
    max_leaves=8,
)


@pytest.mark.slow
@given(_VALUES, _VALUES)
def test_a_difference_is_the_merge_patch_from_one_to_the_other(before: Any, after: Any) -> None:
    assert same(merge_patch(before, merge_difference(before, after)), after)


@pytest.mark.slow
def test_many_operations_on_a_wide_map_take_linear_time() -> None:
    """A copy of the map for each operation would take a minute."""
    target = dict.fromkeys(map(str, range(200_000)), 0)
    patched = json_patch(target, [{"op": "replace", "path": "/0", "value": 1}] * 10_000)
    assert (target["0"], patched) == (0, target | {"0": 1})
