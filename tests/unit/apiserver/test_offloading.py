"""Which requests leave the event loop, and which are served one at a time."""

import asyncio
import threading

import pytest

from kvstore_kube.apiserver.request import bodies, offloading
from kvstore_kube.apiserver.request.negotiation import APPLY_YAML, JSON, JSON_PATCH, YAML
from kvstore_kube.kube_api.decoding import DEPTH_MAX, check_depth
from kvstore_kube.kube_api.errors import ApiError


@pytest.mark.parametrize(
    ("media_type", "body", "is_large", "needs_turn"),
    [
        (JSON, b'{"a": [1, 2]}', False, False),
        (APPLY_YAML, b'{"command": "a && ls *b"}', False, False),
        (JSON_PATCH, b'[{"op": "add"}]', False, False),
        (JSON, b'"' + b"x" * 100_000 + b'"', True, False),
        (JSON, b"[" * 400 + b"1," * 2000, True, False),
        (YAML, b"- a\n" * 2000, True, False),
        (JSON, b"[]," * 60_000, True, True),
        (APPLY_YAML, b"{a: &a [], b: *a}", True, True),
        (JSON_PATCH, b'[{"op": "copy"}]', True, True),
    ],
    ids=range(9),
)
async def test_a_body_is_weighed_by_what_it_may_cost(
    media_type, body, is_large, needs_turn
) -> None:
    lock = asyncio.Lock()
    async with offloading.scope(lock):
        await bodies.weigh(body, media_type)  # a request may be weighed more than once
        size_bytes = await bodies.weigh(body, media_type)
        thread = await offloading.computed(size_bytes, threading.get_ident)
        assert (thread != threading.get_ident(), lock.locked()) == (is_large, needs_turn)
    assert not lock.locked()


def test_an_object_cannot_be_both_very_deep_and_very_wide() -> None:
    value: object = [1] * 30_000
    for _ in range(400):
        value = [value]
    with pytest.raises(ApiError, match="exceeded max depth"):
        check_depth(value, "Widget")


def test_the_deepest_object_is_still_accepted_with_its_managed_fields() -> None:
    value: object = 1
    fields: object = {}
    for _ in range(DEPTH_MAX - 1):
        value, fields = {"a": value}, {"f:a": fields}

    def widget(spec: object, owned: object) -> object:
        return {"metadata": {"managedFields": [{"fieldsV1": {"f:spec": owned}}]}, "spec": spec}

    check_depth(widget(value, fields), "Widget")
    for deeper in (widget([value], fields), widget(value, {"f:a": fields})):
        with pytest.raises(ApiError, match="exceeded max depth"):
            check_depth(deeper, "Widget")
