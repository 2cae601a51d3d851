"""API errors: Status objects with Kubernetes' exact messages.

Clients and users match on code, reason, message and details, so each situation has exactly one
constructor here. `details.kind` is the plural resource name in errors about a resource (not found,
already exists, conflict, forbidden), and the Kind in errors about an object (invalid).
"""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from http import HTTPStatus

from kvstore_kube.kube_api import field_errors
from kvstore_kube.kube_api.field_errors import FieldError, aggregate
from kvstore_kube.kube_api.objects import JsonObject, quoted

MODIFIED = (
    "the object has been modified; please apply your changes to the latest version and try again"
)
CONTINUE_EXPIRED = (
    "The provided continue parameter is too old to display a consistent list result."
    " You can start a new list without the continue parameter, or use the continue token in this"
    " response to retrieve the remainder of the results. Continuing with the provided token results"
    " in an inconsistent list - objects that were created, modified, or deleted between the time"
    " the first chunk was returned and now may show up in the list."
)


@dataclass(frozen=True, slots=True)
class Cause:
    """One cause of a failure; `field` is the path of the offending field, if any."""

    reason: str
    message: str
    field: str = ""

    def to_json(self) -> JsonObject:
        """Return the StatusCause, omitting empty fields as Go does."""
        cause = {"reason": self.reason, "message": self.message, "field": self.field}
        return {name: value for name, value in cause.items() if value}


class ApiError(Exception):
    """A failed request. `status()` is the response body, and `code` the HTTP status."""

    def __init__(
        self,
        code: int,
        reason: str,
        message: str,
        *,
        details: JsonObject | None = None,
        continue_token: str = "",
    ) -> None:
        super().__init__(message)
        self.code = code
        self.reason = reason
        self.message = message
        self.details = details
        self.continue_token = continue_token

    @property
    def retry_after_s(self) -> int:
        """The seconds of the Retry-After header; 0 for none."""
        return int((self.details or {}).get("retryAfterSeconds", 0))

    def status(self) -> JsonObject:
        """Return the Status object that describes the failure."""
        metadata = {"continue": self.continue_token} if self.continue_token else {}
        status: JsonObject = {"kind": "Status", "apiVersion": "v1", "metadata": metadata}
        status |= {"status": "Failure", "message": self.message}
        if self.reason:
            status["reason"] = self.reason
        if self.details is not None:
            status["details"] = self.details
        status["code"] = self.code
        return status


def qualified(resource: str, group: str) -> str:
    """Return `deployments.apps`, or just the resource in the core group."""
    return f"{resource}.{group}" if group else resource


def _details(name: str, group: str, kind: str) -> JsonObject:
    details = {"name": name, "group": group, "kind": kind}
    return {key: value for key, value in details.items() if value}


def not_found(resource: str, group: str, name: str) -> ApiError:
    """There is no such object."""
    return ApiError(
        HTTPStatus.NOT_FOUND,
        "NotFound",
        f"{qualified(resource, group)} {quoted(name)} not found",
        details=_details(name, group, resource),
    )


def resource_not_found() -> ApiError:
    """The group version is served, but not the resource."""
    message = "the server could not find the requested resource"
    return ApiError(HTTPStatus.NOT_FOUND, "NotFound", message, details={})


def already_exists(
    resource: str, group: str, name: str, *, is_terminating: bool = False
) -> ApiError:
    """An object with this name exists, and may be terminating."""
    before = "object is being deleted: " if is_terminating else ""
    return ApiError(
        HTTPStatus.CONFLICT,
        "AlreadyExists",
        f"{before}{qualified(resource, group)} {quoted(name)} already exists",
        details=_details(name, group, resource),
    )


def conflict(resource: str, group: str, name: str, why: str = MODIFIED) -> ApiError:
    """The object is not in the state that the request requires."""
    what = f"{qualified(resource, group)} {quoted(name)}"
    return ApiError(
        HTTPStatus.CONFLICT,
        "Conflict",
        f"Operation cannot be fulfilled on {what}: {why}",
        details=_details(name, group, resource),
    )


def apply_conflict(causes: Sequence[Cause]) -> ApiError:
    """The apply would change fields that other managers own."""
    noun = "conflict" if len(causes) == 1 else "conflicts"
    return ApiError(
        HTTPStatus.CONFLICT,
        "Conflict",
        f"Apply failed with {len(causes)} {noun}: {_conflict_text(causes)}",
        details={"causes": [cause.to_json() for cause in causes]},
    )


def _conflict_text(causes: Sequence[Cause]) -> str:
    if len(causes) == 1:
        return f"{causes[0].message}: {causes[0].field}"
    lines: list[str] = []
    for message in sorted({cause.message for cause in causes}):
        lines.append(f"conflicts{message.removeprefix('conflict')}:")
        lines += [f"- {cause.field}" for cause in causes if cause.message == message]
    return "\n".join(lines)


def invalid(kind: str, group: str, name: str, errors: Sequence[FieldError]) -> ApiError:
    """The object, or an option of the request, failed validation."""
    causes = [Cause(error.problem.value[1], error.body, error.path).to_json() for error in errors]
    return ApiError(
        HTTPStatus.UNPROCESSABLE_ENTITY,
        "Invalid",
        f"{qualified(kind, group)} {quoted(name)} is invalid: {aggregate(errors)}",
        details={**_details(name, group, kind), "causes": causes},
    )


def invalid_options(kind: str, errors: Sequence[FieldError]) -> ApiError:
    """The query parameters failed validation; `kind` is ListOptions, CreateOptions or the like."""
    return invalid(kind, "meta.k8s.io", "", errors)


def bad_request(message: str) -> ApiError:
    """The request is malformed."""
    return ApiError(HTTPStatus.BAD_REQUEST, "BadRequest", message)


class Undecodable(ApiError):
    """The body is JSON, but cannot be decoded as its kind; `why` is Go's bare error.

    `in_patch` is the error to report if the object resulted from a strategic merge patch.
    """

    def __init__(self, kind: str, version: str, why: str, *, in_patch: str = "") -> None:
        message = f'{kind} in version "{version}" cannot be handled as a {kind}: {why}'
        super().__init__(HTTPStatus.BAD_REQUEST, "BadRequest", message)
        self.why = why
        self.in_patch = in_patch or why


def strict_decoding(kind: str, version: str, problems: Iterable[str]) -> ApiError:
    """The body has unknown or duplicate fields, and `fieldValidation` is Strict."""
    return Undecodable(kind, version, f"strict decoding error: {', '.join(problems)}")


def bad_patch(shown: str, why: str) -> ApiError:
    """The result of a patch cannot be decoded; `shown` is the patch or its result."""
    return invalid("", "", "", [field_errors.invalid("patch", shown, why)])


def unrecognized(kind: str, why: str) -> ApiError:
    """The body is not an object."""
    return bad_request(
        f"the object provided is unrecognized (must be of type {kind}):"
        f" couldn't get version/kind; json parse error: {why}"
    )


def namespace_mismatch() -> ApiError:
    """Body and URL have different namespaces."""
    return bad_request(
        "the namespace of the provided object does not match the namespace sent on the request"
    )


def name_missing(in_url: str) -> ApiError:
    """The body has no name, or a patch removed it."""
    return bad_request(
        f"the name of the object ({in_url} based on URL) was undeterminable: name must be provided"
    )


def name_mismatch(in_body: str, in_url: str) -> ApiError:
    """Body and URL have different names."""
    return bad_request(
        f"the name of the object ({in_body}) does not match the name on the URL ({in_url})"
    )


def unauthorized() -> ApiError:
    """The request has no valid credentials."""
    return ApiError(HTTPStatus.UNAUTHORIZED, "Unauthorized", "Unauthorized")


def forbidden(
    resource: str, group: str, name: str, why: str, *, causes: Sequence[Cause] = ()
) -> ApiError:
    """Admission or authorization denies the request."""
    what = qualified(resource, group) + (f" {quoted(name)}" if name else "")
    details = _details(name, group, resource)
    if causes:
        details["causes"] = [cause.to_json() for cause in causes]
    return ApiError(
        HTTPStatus.FORBIDDEN, "Forbidden", f"{what} is forbidden: {why}", details=details
    )


def forbidden_path(user: str, verb: str, path: str) -> ApiError:
    """The user may not access a non-resource URL."""
    message = f"forbidden: User {quoted(user)} cannot {verb} path {quoted(path)}"
    return ApiError(HTTPStatus.FORBIDDEN, "Forbidden", message, details={})


def namespace_terminating(resource: str, group: str, name: str, namespace: str) -> ApiError:
    """Nothing can be created in a namespace that is being deleted."""
    cause = Cause(
        "NamespaceTerminating",
        f"namespace {namespace} is being terminated",
        "metadata.namespace",
    )
    why = f"unable to create new content in namespace {namespace} because it is being terminated"
    return forbidden(resource, group, name, why, causes=[cause])


def definition_terminating() -> ApiError:
    """No custom object can be created while its CRD is being deleted."""
    why = "create not allowed while custom resource definition is terminating"
    return ApiError(HTTPStatus.METHOD_NOT_ALLOWED, "MethodNotAllowed", why, details={})


def method_not_allowed() -> ApiError:
    """The resource exists, but does not support this verb."""
    return ApiError(
        HTTPStatus.METHOD_NOT_ALLOWED,
        "MethodNotAllowed",
        "the server does not allow this method on the requested resource",
        details={},
    )


def not_acceptable(available: Sequence[str]) -> ApiError:
    """The client accepts none of the available media types."""
    return ApiError(
        HTTPStatus.NOT_ACCEPTABLE,
        "NotAcceptable",
        f"only the following media types are accepted: {', '.join(available)}",
    )


def unsupported_media_type(accepted: Sequence[str]) -> ApiError:
    """The request's Content-Type is not supported for this verb."""
    return ApiError(
        HTTPStatus.UNSUPPORTED_MEDIA_TYPE,
        "UnsupportedMediaType",
        "the body of the request was in an unknown format"
        f" - accepted media types include: {', '.join(accepted)}",
    )


def too_large(bytes_max: int) -> ApiError:
    """The body is larger than any object may be."""
    return ApiError(
        HTTPStatus.REQUEST_ENTITY_TOO_LARGE,
        "RequestEntityTooLarge",
        f"Request entity too large: limit is {bytes_max}",
    )


def expired(message: str, *, continue_token: str = "") -> ApiError:
    """The requested resourceVersion has been compacted."""
    return ApiError(HTTPStatus.GONE, "Expired", message, continue_token=continue_token)


def too_large_resource_version(requested: int, current: int) -> ApiError:
    """The requested resourceVersion is in the future, and was not reached in time."""
    cause = Cause("ResourceVersionTooLarge", "Too large resource version")
    return ApiError(
        HTTPStatus.GATEWAY_TIMEOUT,
        "Timeout",
        f"Timeout: Too large resource version: {requested}, current: {current}",
        details={"causes": [cause.to_json()], "retryAfterSeconds": 1},
    )


def disruption_budget(why: str, *, retry_after_s: int | None = None) -> ApiError:
    """A PodDisruptionBudget does not allow the eviction, or has not been computed yet."""
    retry = {} if retry_after_s is None else {"retryAfterSeconds": retry_after_s}
    return ApiError(
        HTTPStatus.TOO_MANY_REQUESTS,
        "TooManyRequests",
        "Cannot evict pod as it would violate the pod's disruption budget.",
        details={"causes": [Cause("DisruptionBudget", why).to_json()]} | retry,
    )


def too_many_requests(message: str, *, retry_after_s: int = 1) -> ApiError:
    """The server is overloaded."""
    return ApiError(
        HTTPStatus.TOO_MANY_REQUESTS,
        "TooManyRequests",
        message,
        details={"retryAfterSeconds": retry_after_s},
    )


def unprocessable(details: JsonObject | None = None) -> ApiError:
    """A JSON patch does not apply: a test failed, or a path is missing."""
    return ApiError(
        HTTPStatus.UNPROCESSABLE_ENTITY,
        "Invalid",
        "the server rejected our request due to an error in our request",
        details={} if details is None else details,
    )


def service_unavailable(message: str) -> ApiError:
    """The backend that serves the request is unreachable."""
    return ApiError(HTTPStatus.SERVICE_UNAVAILABLE, "ServiceUnavailable", message)


def internal(message: str) -> ApiError:
    """The server failed, and the client is not at fault."""
    return ApiError(
        HTTPStatus.INTERNAL_SERVER_ERROR,
        "InternalError",
        f"Internal error occurred: {message}",
        details={"causes": [{"message": message}]},
    )


def success(name: str, group: str, resource: str, uid: str) -> JsonObject:
    """Return the Status for a successful delete."""
    details = _details(name, group, resource) | {"uid": uid}
    return {
        "kind": "Status",
        "apiVersion": "v1",
        "metadata": {},
        "status": "Success",
        "details": details,
    }
