"""Admission webhooks: matches them, builds their requests, and parses their responses."""

import base64
import binascii
import json
from dataclasses import dataclass

from kvstore_kube.kube_api.admission.matching import GROUP, Request, is_selected, matched
from kvstore_kube.kube_api.errors import ApiError, bad_request, internal
from kvstore_kube.kube_api.objects import (
    JsonObject,
    list_at,
    member,
    object_at,
    read_json,
    string_at,
)
from kvstore_kube.kube_api.patches import json_patch
from kvstore_kube.kube_api.resource import Resource

_GROUP = "admission.k8s.io"
_REVIEW_VERSIONS = ("v1", "v1beta1")


def matched_resource(webhook: JsonObject, request: Request) -> Resource | None:
    """Return the resource through which a webhook matches a request; None if it does not match.

    Webhook and policy objects are exempt, so that a broken webhook cannot prevent its own removal.
    """
    if request.resource.group == GROUP:
        return None
    if not is_selected(webhook, request):
        return None
    return matched(list_at(webhook, "rules"), webhook, request)


def review(webhook: JsonObject, request: Request) -> JsonObject:
    """Build a webhook's AdmissionReview, in the first version of its list that we support.

    Raises:
        CallFailed: none of its versions is supported.
    """
    payload = request.to_json() | {"object": request.obj, "oldObject": request.old}
    version = f"{_GROUP}/{_review_version(webhook)}"
    return {"kind": "AdmissionReview", "apiVersion": version, "request": payload}


def _review_version(webhook: JsonObject) -> str:
    for version in list_at(webhook, "admissionReviewVersions"):
        if version in _REVIEW_VERSIONS:
            return str(version)
    known = ", ".join(_REVIEW_VERSIONS)
    raise CallFailed(f"webhook does not accept known AdmissionReview versions ({known})")


class CallFailed(Exception):
    """A webhook was unreachable or sent an invalid response, so its `failurePolicy` applies."""


@dataclass(frozen=True, slots=True)
class WebhookResponse:
    """A webhook's parsed response."""

    is_allowed: bool
    obj: JsonObject | None
    """The object after the webhook's patch; None if there is no patch."""
    warnings: tuple[str, ...]
    refusal: ApiError | None


def parse_response(webhook: JsonObject, request: Request, body: bytes) -> WebhookResponse:
    """Parse a webhook's response.

    Raises:
        CallFailed: it is not an AdmissionReview for this request, or its patch does not apply.
    """
    name, version = string_at(webhook, "name"), _review_version(webhook)
    try:
        document = read_json(body)
    except (ValueError, RecursionError):
        raise CallFailed("couldn't get version/kind; json parse error") from None
    response = object_at(document, "response")
    if version == "v1":  # v1beta1 does not require the fields below
        _check_envelope(document, request)
    warnings = tuple(str(warning) for warning in list_at(response, "warnings"))
    if response.get("allowed") is not True:
        return WebhookResponse(False, None, warnings, _refusal(name, object_at(response, "status")))  # noqa: FBT003
    if version == "v1beta1":
        response = response | {"patchType": "JSONPatch"}
    return WebhookResponse(True, _patched(response, request), warnings, None)  # noqa: FBT003


def _check_envelope(document: JsonObject, request: Request) -> None:
    """Reject a response that is not a v1 AdmissionReview, or has another request's UID."""
    api_version, kind = string_at(document, "apiVersion"), string_at(document, "kind")
    if (api_version, kind) != (f"{_GROUP}/v1", "AdmissionReview"):
        raise CallFailed(
            f"expected webhook response of {_GROUP}/v1, Kind=AdmissionReview,"
            f" got {api_version}, Kind={kind}"
        )
    uid = string_at(document, "response", "uid")
    if uid != request.uid:
        raise CallFailed(f'expected response.uid="{request.uid}", got "{uid}"')


def _refusal(name: str, status: JsonObject) -> ApiError:
    reason = string_at(status, "reason")
    detail = string_at(status, "message") or reason
    denied = f'admission webhook "{name}" denied the request'
    message = f"{denied}: {detail}" if detail else f"{denied} without explanation"
    code = status.get("code")
    if not isinstance(code, int) or not 400 <= code < 600:  # noqa: PLR2004
        code = 400
    return ApiError(code, reason, message, details=member(status, "details"))


def _patched(response: JsonObject, request: Request) -> JsonObject | None:
    encoded = response.get("patch")
    if not encoded:
        return None
    if response.get("patchType") != "JSONPatch":
        raise CallFailed(f"unsupported patchType {response.get('patchType')!r}")
    try:
        patched = json_patch(request.obj, read_json(base64.b64decode(encoded)))
    except (ValueError, binascii.Error, RecursionError) as error:
        raise CallFailed(f"its patch cannot be read: {error}") from None
    except ApiError as error:
        raise CallFailed(f"its patch does not fit: {error.message}") from None
    if not isinstance(patched, dict):
        raise CallFailed("its patch leaves no object")
    return patched


def check_dry_run(webhook: JsonObject, request: Request) -> None:
    """Reject a dry run if a webhook may have side effects.

    Raises:
        ApiError: 400.
    """
    harmless = string_at(webhook, "sideEffects") in ("None", "NoneOnDryRun")
    if request.is_dry_run and not harmless:
        raise bad_request(
            f"admission webhook {json.dumps(string_at(webhook, 'name'))} does not support dry run"
        )


def failed(webhook: JsonObject, why: str) -> ApiError | None:
    """Return the error of a failed call, or None if the webhook's failures are ignored."""
    if string_at(webhook, "failurePolicy") == "Ignore":
        return None
    name = string_at(webhook, "name")
    return internal(f'failed calling webhook "{name}": failed to call webhook: {why}')
