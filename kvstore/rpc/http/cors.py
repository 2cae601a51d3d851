"""Cross-origin resource sharing for the HTTP endpoints (`--cors`)."""

from collections.abc import Collection
from dataclasses import replace

from kvstore.rpc.http.same_origin import is_cross_origin
from kvstore.wire.http import Body, BodyEvents, HttpHandler, HttpRequest, HttpResponse, Respond

_ANY_ORIGIN = "*"
_FOREIGN_WEBSOCKET = HttpResponse(
    status=403, body=b"This origin may not open a WebSocket. Add it to --cors.\n"
)


class CrossOrigin:
    """Middleware that adds CORS headers for the allowed origins."""

    def __init__(self, handle: HttpHandler, origins: Collection[str]) -> None:
        """`origins` are values of the Origin header; `*` allows any."""
        self._handle = handle
        self._origins = frozenset(origins)

    def __call__(self, request: HttpRequest, respond: Respond) -> None:
        """Handle a preflight (OPTIONS) request here, and forward all others."""
        origin = _ANY_ORIGIN if _ANY_ORIGIN in self._origins else request.headers.get("origin", "")
        if origin not in self._origins:
            # Browsers do not apply CORS to WebSockets, so the server must reject them.
            if request.upgrade is not None and is_cross_origin(request):
                respond(_FOREIGN_WEBSOCKET)
            else:
                self._handle(request, respond)
            return
        with_cors = _CorsRespond(respond, origin)
        if request.method == "OPTIONS":
            with_cors(HttpResponse(status=200))
        else:
            self._handle(request, with_cors)


class _CorsRespond:
    """A `Respond` that adds the CORS headers to the response."""

    def __init__(self, respond: Respond, origin: str) -> None:
        self._respond = respond
        self._headers = {
            "access-control-allow-methods": "POST, GET, OPTIONS, PUT, DELETE",
            "access-control-allow-origin": origin,
            "access-control-allow-headers": "accept, content-type, authorization",
        }

    @property
    def is_open(self) -> bool:
        return self._respond.is_open

    def __call__(self, response: HttpResponse) -> None:
        self._respond(self._with(response))

    def begin(self, head: HttpResponse, events: BodyEvents) -> Body:
        return self._respond.begin(self._with(head), events)

    def _with(self, response: HttpResponse) -> HttpResponse:
        return replace(response, headers={**self._headers, **response.headers})
