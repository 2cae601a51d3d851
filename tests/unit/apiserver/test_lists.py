"""Lists are rendered in slices, and a custom object is shaped once for each schema."""

import asyncio
import json
from typing import Any

import pytest
from aiohttp.test_utils import make_mocked_request

from kvstore.base.clock import SystemClock
from kvstore_kube.apiserver.endpoints.lists import SlicedResponse, list_response
from kvstore_kube.apiserver.endpoints.presenter import Presenter
from kvstore_kube.apiserver.endpoints.responses import formatted
from kvstore_kube.apiserver.filters.facts import object_of, size_of
from kvstore_kube.apiserver.registry.reading import ListMeta
from kvstore_kube.apiserver.request.negotiation import Form, Shape
from kvstore_kube.apiserver.storage import entries as entries_module
from kvstore_kube.apiserver.storage.codec import encode
from kvstore_kube.apiserver.storage.entries import Entry
from kvstore_kube.kube_api.crd import custom_resources

META = ListMeta(revision=9)


def presenter_of(form: Form, **color: str) -> Presenter:
    properties = {
        "color": {"type": "string", **color},
        "data": {"type": "object", "x-kubernetes-preserve-unknown-fields": True},
    }
    schema = {"openAPIV3Schema": {"type": "object", "properties": properties}}
    names = {"kind": "Widget", "listKind": "WidgetList", "plural": "widgets", "singular": "widget"}
    versions = [{"name": "v1", "served": True, "storage": True, "schema": schema}]
    spec = {"group": "a.b", "scope": "Cluster", "names": names, "versions": versions}
    crd = {"metadata": {"generation": 1}, "spec": spec, "status": {"acceptedNames": names}}
    return Presenter(resource=custom_resources(crd)[0], form=form, clock=SystemClock())


def widgets(count: int, text: str = "two\nlines\n\n") -> list[Entry]:
    """Return objects with sorted keys, as kube-apiserver stores them, and a misleading field."""
    head = {"apiVersion": "a.b/v1", "data": {"metadata": {"text": text}}, "kind": "Widget"}
    return [
        Entry(f"/w{n}", encode(head | {"metadata": {"name": f"w{n}"}}), n + 1) for n in range(count)
    ]


async def listed(presenter: Presenter, entries: list[Entry], query: str = "") -> Any:
    return await list_response(make_mocked_request("GET", f"/{query}"), presenter, entries, META)


@pytest.mark.parametrize("count", [0, 1, 5])
@pytest.mark.parametrize("shape", Shape)
async def test_slices_add_up_to_the_whole_list_in_every_format(
    monkeypatch: pytest.MonkeyPatch, shape: Shape, count: int
) -> None:
    monkeypatch.setattr(entries_module, "SLICE_COST", 150)
    presenter, entries = presenter_of(Form(shape)), widgets(count)
    whole = (await listed(presenter, entries)).body
    parsed = json.loads(whole)
    items = [row["object"] for row in parsed["rows"]] if shape is Shape.TABLE else parsed["items"]
    assert [item["metadata"] for item in items] == [
        {"name": f"w{n}", "resourceVersion": str(n + 1)} for n in range(count)
    ]
    pretty = make_mocked_request("GET", "/?pretty")
    for form in (Form(shape), Form(shape, is_yaml=True)):
        response = await listed(presenter_of(form), entries, "?pretty")
        assert response.body == formatted(pretty, whole, form)


async def test_a_long_list_lets_others_run_and_is_whole_for_the_filters() -> None:
    entries = widgets(40, "x" * entries_module.SLICE_COST)
    listing, turns = asyncio.ensure_future(listed(presenter_of(Form()), entries)), 0
    while not listing.done():
        turns += 1
        await asyncio.sleep(0)
    response = listing.result()
    assert turns >= len(entries)
    assert isinstance(response, SlicedResponse)
    assert len(object_of(response)["items"]) == len(entries)
    assert size_of(response) == len(b"".join(response.pieces))


def test_an_object_is_decoded_once_for_each_schema_even_of_one_generation(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    decoded = []
    monkeypatch.setattr(
        entries_module, "decode", lambda data: decoded.append(data) or json.loads(data)
    )
    (entry,) = widgets(1)
    for color in ("red", "blue"):
        presenter = presenter_of(Form(), default=color)
        assert [json.loads(presenter.object_bytes(entry))["color"] for _ in range(3)] == [color] * 3
    assert len(decoded) == 2
