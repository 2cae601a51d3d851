"""Builds the requests of CRD conversion webhooks, and validates their responses.

See "Webhook conversion" in the Kubernetes documentation. A webhook may change everything except an
object's identity: in the metadata, only labels and annotations.
"""

from collections.abc import Sequence

from kvstore_kube.kube_api.metadata import label_errors
from kvstore_kube.kube_api.objects import (
    JsonObject,
    list_at,
    member,
    object_at,
    read_json,
    string_at,
)

GROUP = "apiextensions.k8s.io"
REVIEW_VERSIONS = ("v1", "v1beta1")
_IDENTITY = ("name", "namespace", "uid")


class ConversionFailed(Exception):
    """The webhook failed, or returned an invalid object."""


def review(
    uid: str, api_version: str, objects: Sequence[JsonObject], versions: Sequence[str]
) -> JsonObject:
    """Build the ConversionReview that requests `objects` in `api_version`.

    `versions` are the review versions that the webhook accepts, in order of preference.

    Raises:
        ConversionFailed: none of them is supported.
    """
    version = next((offered for offered in versions if offered in REVIEW_VERSIONS), None)
    if version is None:
        raise ConversionFailed("no supported conversion review versions")
    request = {"uid": uid, "desiredAPIVersion": api_version, "objects": list(objects)}
    return {"kind": "ConversionReview", "apiVersion": f"{GROUP}/{version}", "request": request}


def converted(sent: JsonObject, body: bytes) -> list[JsonObject]:
    """Return the objects in a webhook's response to the review `sent`, in the same order.

    Raises:
        ConversionFailed: the response is malformed, or reports a failure.
    """
    request = sent["request"]
    try:
        document = read_json(body)
    except (ValueError, RecursionError) as error:
        raise ConversionFailed(f"couldn't get version/kind; json parse error: {error}") from None
    response = member(document, "response")
    if not isinstance(response, dict):
        raise ConversionFailed("no response provided")
    if string_at(response, "uid") != request["uid"]:
        raise ConversionFailed(
            f'expected response.uid="{request["uid"]}", got "{string_at(response, "uid")}"'
        )
    status = string_at(response, "result", "status")
    if status != "Success":
        message = string_at(response, "result", "message")
        raise ConversionFailed(message or f"response.result.status was '{status}', not 'Success'")
    objects, originals = list_at(response, "convertedObjects"), request["objects"]
    if len(objects) != len(originals):
        raise ConversionFailed(f"returned {len(objects)} objects, expected {len(originals)}")
    return [
        _checked(obj, original, request["desiredAPIVersion"], index)
        for index, (obj, original) in enumerate(zip(objects, originals, strict=True))
    ]


def _checked(obj: object, original: JsonObject, api_version: str, index: int) -> JsonObject:
    """Return a converted object with the metadata of the original."""
    where = f"returned invalid converted object at index {index}"
    received = string_at(obj, "apiVersion")
    if not isinstance(obj, dict) or received != api_version:
        why = f"invalid groupVersion (expected {api_version}, received {received})"
        raise ConversionFailed(f"{where}: {why}")
    if obj.get("kind") != original["kind"]:
        why = f"invalid kind (expected {original['kind']}, received {obj.get('kind')})"
        raise ConversionFailed(f"{where}: {why}")
    metadata, before = object_at(obj, "metadata"), original["metadata"]
    for name in _IDENTITY:
        was, became = string_at(before, name), string_at(metadata, name)
        if was != became:
            raise ConversionFailed(f"{where}: must have the same {name}: {was} != {became}")
    kept = {name: value for name, value in before.items() if name not in ("labels", "annotations")}
    for name in ("labels", "annotations"):
        texts = object_at(metadata, name)
        if not all(isinstance(text, str) for text in texts.values()):
            raise ConversionFailed(f"{where}: metadata.{name} must be strings")
        if texts:
            kept[name] = texts
    if errors := label_errors("metadata.labels", object_at(kept, "labels")):
        raise ConversionFailed(f"{where}: {errors[0]}")
    return obj | {"metadata": kept}
