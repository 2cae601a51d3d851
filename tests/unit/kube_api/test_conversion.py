"""The validation of conversion webhook responses."""

import json
from typing import Any

import pytest

from kvstore_kube.kube_api.crd.conversion import ConversionFailed, converted, review

WIDGET = {
    "apiVersion": "example.com/v1",
    "kind": "Widget",
    "metadata": {"name": "a", "uid": "1", "finalizers": ["x"], "labels": {"old": "yes"}},
}
REVIEW = review("u", "example.com/v2", [WIDGET], ["v2", "v1"])


def body(*objects: dict[str, Any], **response: Any) -> bytes:
    whole = {"uid": "u", "convertedObjects": [*objects], "result": {"status": "Success"}}
    return json.dumps({"response": whole | response}).encode()


def widget(**changes: Any) -> dict[str, Any]:
    return WIDGET | {"apiVersion": "example.com/v2"} | changes


def test_a_webhook_changes_only_labels_and_annotations_of_the_metadata() -> None:
    metadata = {"name": "a", "uid": "1", "labels": {"new": "yes"}, "generation": 7}
    assert converted(REVIEW, body(widget(metadata=metadata, spec={}))) == [
        widget(metadata={"name": "a", "uid": "1", "finalizers": ["x"], "labels": {"new": "yes"}})
        | {"spec": {}}
    ]


@pytest.mark.parametrize(
    ("response", "why"),
    [
        (b"{", "json parse error"),
        (b"[]", "no response provided"),
        (body(widget(), uid="v"), "expected response.uid"),
        (body(result={"status": "Failure", "message": "cannot"}), "cannot"),
        (body(), "returned 0 objects, expected 1"),
        (body(WIDGET), "invalid groupVersion"),
        (body(widget(kind="Gadget")), "invalid kind"),
        (body(widget(metadata={"name": "b", "uid": "1"})), "must have the same name: a != b"),
        (body(widget(metadata={"name": "a", "uid": "1", "labels": {"x": 1}})), "must be strings"),
        (body(widget(metadata={"name": "a", "uid": "1", "labels": {"!": ""}})), "metadata.labels"),
    ],
)
def test_an_invalid_conversion_is_refused(response: bytes, why: str) -> None:
    with pytest.raises(ConversionFailed, match=why):
        converted(REVIEW, response)


def test_a_webhook_without_a_supported_review_version_is_not_called() -> None:
    with pytest.raises(ConversionFailed):
        review("u", "example.com/v2", [WIDGET], ["v7"])
