"""Builds HTTP responses for objects, errors and text, pretty-printed or as YAML on request."""

import json
from collections.abc import Iterable, Mapping, Sequence
from http import HTTPStatus
from typing import TYPE_CHECKING

import msgspec
from aiohttp import web

from kvstore_kube.apiserver.lazy_import import LazyModule
from kvstore_kube.apiserver.request.info import is_true
from kvstore_kube.apiserver.request.negotiation import JSON, YAML, Form
from kvstore_kube.apiserver.storage.codec import encode
from kvstore_kube.kube_api.errors import ApiError
from kvstore_kube.kube_api.objects import JsonObject

if TYPE_CHECKING:
    import yaml
else:
    yaml = LazyModule("yaml")

_INTERACTIVE_AGENTS = ("curl/", "Mozilla/", "Wget/")
WARNING_CHARS_MAX = 1024


def json_response(  # noqa: PLR0913  each a keyword, with a default
    request: web.BaseRequest,
    body: bytes,
    *,
    code: int = HTTPStatus.OK,
    form: Form | None = None,
    warnings: Sequence[str] = (),
    headers: Mapping[str, str] | None = None,
) -> web.Response:
    """Return a response for a JSON body, in the format that the client accepts."""
    response = web.Response(status=code, body=formatted(request, body, form), headers=headers)
    describe(response, form)
    add_warnings(response, warnings)
    return response


def formatted(request: web.BaseRequest, body: bytes, form: Form | None) -> bytes:
    """Return JSON in the format that the client accepts, with a newline at its end."""
    if form is not None and form.is_yaml:
        return yaml.dump(json.loads(body), Dumper=yaml.CSafeDumper).encode()
    if wants_indented(request):
        return msgspec.json.format(body, indent=2) + b"\n"
    return body if body.endswith(b"\n") else body + b"\n"


def describe(response: web.StreamResponse, form: Form | None) -> None:
    """Add the headers of a `formatted` body."""
    response.headers.setdefault("Content-Type", YAML if form and form.is_yaml else JSON)
    response.headers["Cache-Control"] = "no-cache, private"


def add_warnings(response: web.StreamResponse, warnings: Iterable[str]) -> None:
    """Add Warning headers (RFC 7234 §5.5), which kubectl prints."""
    for warning in dict.fromkeys(warnings):  # a retried update repeats its warnings
        response.headers.add("Warning", f"299 - {_quoted(warning)}")


def object_response(
    request: web.BaseRequest,
    obj: JsonObject,
    *,
    code: int = HTTPStatus.OK,
    form: Form | None = None,
    warnings: Sequence[str] = (),
) -> web.Response:
    """Return a response that contains an object."""
    return json_response(request, encode(obj), code=code, form=form, warnings=warnings)


def error_response(request: web.BaseRequest, error: ApiError) -> web.Response:
    """Return a response that contains an error's Status."""
    response = object_response(request, error.status(), code=error.code)
    if error.retry_after_s:
        response.headers["Retry-After"] = str(error.retry_after_s)
    return response


def text_response(text: str, *, code: int = HTTPStatus.OK) -> web.Response:
    """Return a text/plain response."""
    response = web.Response(status=code, text=text, content_type="text/plain")
    response.headers["X-Content-Type-Options"] = "nosniff"
    return response


def not_found_response() -> web.Response:
    """Return the 404 response for an unknown path."""
    return text_response("404 page not found\n", code=HTTPStatus.NOT_FOUND)


def wants_indented(request: web.BaseRequest) -> bool:
    """Whether to pretty-print: on `?pretty`, or for curl, wget and browsers."""
    pretty = request.query.get("pretty")
    if pretty is not None:
        return is_true(pretty or "true")
    return request.headers.get("User-Agent", "").startswith(_INTERACTIVE_AGENTS)


def _quoted(text: str) -> str:
    """Return a quoted-string of RFC 9110, without characters that headers cannot have."""
    printable = "".join(char for char in text if char.isprintable())[:WARNING_CHARS_MAX]
    escaped = printable.replace("\\", "\\\\").replace('"', '\\"')
    return f'"{escaped}"'
