import json
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from kvstore_kube.apiserver.storage.codec import (
    decode,
    item_bytes,
    object_bytes,
    object_of,
    stored_bytes,
)

_texts = st.text(max_size=8)
_objects = st.fixed_dictionaries(
    {
        "kind": st.sampled_from(["Pod", 'odd "metadata":{ kind']),
        "apiVersion": st.just("v1"),
        "metadata": st.dictionaries(
            st.sampled_from(["name", "labels", "uid"]), st.dictionaries(_texts, _texts), max_size=3
        ),
        "spec": st.dictionaries(_texts, _texts | st.integers(0, 9) | st.none(), max_size=3),
    }
)


@pytest.mark.slow
@given(_objects, st.integers(1, 1 << 62))
def test_splicing_a_version_in_is_the_same_as_setting_it(
    obj: dict[str, Any], revision: int
) -> None:
    stored = stored_bytes(obj)
    assert json.loads(object_bytes(stored, revision)) == object_of(stored, revision)
    item = object_of(stored, revision)
    del item["kind"], item["apiVersion"]
    assert json.loads(item_bytes(stored, revision)) == item


@pytest.mark.slow
@given(_objects)
def test_objects_stored_by_kube_apiserver_are_served_the_same(obj: dict[str, Any]) -> None:
    other = json.dumps(obj, separators=(",", ":"), ensure_ascii=False).encode()
    assert json.loads(object_bytes(other, 7)) == object_of(other, 7)


def test_versions_are_not_stored() -> None:
    obj = {"apiVersion": "v1", "kind": "A", "metadata": {"name": "a", "resourceVersion": "9"}}
    assert decode(stored_bytes(obj))["metadata"] == {"name": "a"}
