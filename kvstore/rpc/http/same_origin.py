"""Rejects the HTTP requests that web pages of other origins send (`--same-origin-only`).

CORS only hides responses: a browser still sends a form or a simple POST, and the write happens. So
the server must reject such requests, by the headers that browsers add and pages cannot forge.
Other clients send neither header, and are not affected.
"""

from collections.abc import Collection

from kvstore.wire.http import HttpRequest, HttpResponse

_ANY = "*"
_FOREIGN = HttpResponse(
    status=403,
    body=b"This request comes from a page of another origin. To allow it, add it to --cors.\n",
    headers={"x-content-type-options": "nosniff"},
)


def origin_refusal(request: HttpRequest, origins: Collection[str]) -> HttpResponse | None:
    """Return the response that rejects a request from outside `origins`; None if it is allowed."""
    is_allowed = _ANY in origins or request.headers.get("origin") in origins
    return _FOREIGN if is_cross_origin(request) and not is_allowed else None


def is_cross_origin(request: HttpRequest) -> bool:
    """Whether a page of another origin sent the request. Following a link does not count."""
    headers = request.headers
    site = headers.get("sec-fetch-site")
    if site == "same-origin":  # also true behind a proxy that rewrites Host
        return False
    if origin := headers.get("origin"):
        return origin.partition("://")[2].lower() != headers.get("host", "").lower()
    is_link = request.method == "GET" and headers.get("sec-fetch-dest") == "document"
    return site not in (None, "none") and not is_link
