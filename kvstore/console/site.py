"""The HTTP handler of `kvstore ui`: the static files, and the proxy to the cluster.

The proxy may hold a client certificate that the browser does not have, so other sites must not be
able to use it. It checks Host against DNS rebinding, and Origin against cross-site requests.
"""

from collections.abc import Collection

from kvstore.console.page import ROOT, Page
from kvstore.rpc.http.host_whitelist import HostWhitelist
from kvstore.rpc.http.same_origin import is_cross_origin
from kvstore.wire.http import HttpHandler, HttpRequest, HttpResponse, Respond

_REDIRECT_TO_UI = HttpResponse(status=302, headers={"location": ROOT})
_CROSS_ORIGIN = HttpResponse(status=403, body=b"This request comes from a page of another site.\n")


class Site:
    """Routes every request to `kvstore ui`."""

    def __init__(self, cluster: HttpHandler, hosts: Collection[str]) -> None:
        """`cluster` handles all paths outside the UI. `hosts` are the allowed Host names."""
        self._cluster = cluster
        self._guarded = HostWhitelist(Page(self._handle), hosts)

    def __call__(self, request: HttpRequest, respond: Respond) -> None:
        """Handle one request."""
        self._guarded(request, respond)

    def _handle(self, request: HttpRequest, respond: Respond) -> None:
        if request.path == "/":
            respond(_REDIRECT_TO_UI)
        elif is_cross_origin(request):
            respond(_CROSS_ORIGIN)
        else:
            self._cluster(request, respond)
