"""What a client sees of a fault. `kvstore_kube.simulation` injects the same in virtual time."""

from http import HTTPStatus

from aiohttp import web

from kvstore_kube.apiserver.endpoints.presenter import error_line
from kvstore_kube.apiserver.endpoints.responses import error_response
from kvstore_kube.kube_api.errors import ApiError, expired

GONE_LINE = error_line(expired("too old resource version").status())
"""The last event of a watch that has expired."""
_REASONS = {
    400: "BadRequest",
    401: "Unauthorized",
    403: "Forbidden",
    404: "NotFound",
    405: "MethodNotAllowed",
    409: "Conflict",
    410: "Expired",
    413: "RequestEntityTooLarge",
    422: "Invalid",
    429: "TooManyRequests",
    500: "InternalError",
    503: "ServiceUnavailable",
    504: "Timeout",
}


def injected_error(code: int) -> ApiError:
    """Return an error with the reason that client libraries expect for `code`."""
    details = {"retryAfterSeconds": 1} if code == HTTPStatus.TOO_MANY_REQUESTS else None
    return ApiError(code, _REASONS.get(code, ""), "a fault was injected", details=details)


def timeout_response(request: web.BaseRequest) -> web.Response:
    """Return the response to a request whose outcome is unknown."""
    error = ApiError(HTTPStatus.GATEWAY_TIMEOUT, "Timeout", "the request did not complete in time")
    return error_response(request, error)


async def answer_early(request: web.BaseRequest, response: web.Response) -> None:
    """Send a response while the handler goes on."""
    response.force_close()  # the next request must not queue behind this one
    if request.transport is not None and not request.transport.is_closing():
        await response.prepare(request)
        await response.write_eof()
