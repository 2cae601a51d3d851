"""What `kvstore ui` serves: the page, and behind it a cluster.

The cluster may trust this program more than the browser (it has a certificate), so pages of other
sites must not reach it: neither by another name for this machine nor by a request from afar.
"""

from collections.abc import Collection

from kvstore.console.page import ROOT, Page
from kvstore.rpc.http.host_whitelist import HostWhitelist
from kvstore.wire.http import HttpHandler, HttpRequest, HttpResponse, Respond

_TO_THE_PAGE = HttpResponse(status=302, headers={"location": ROOT})
_FOREIGN = HttpResponse(status=403, body=b"This request comes from a page of another site.\n")


class Site:
    """The handler of every request to `kvstore ui`."""

    def __init__(self, cluster: HttpHandler, hosts: Collection[str]) -> None:
        """`cluster` answers all but the page; `hosts`: the names that a browser may use."""
        self._cluster = cluster
        self._guarded = HostWhitelist(Page(self._handle), hosts)

    def __call__(self, request: HttpRequest, respond: Respond) -> None:
        """Answer one request."""
        self._guarded(request, respond)

    def _handle(self, request: HttpRequest, respond: Respond) -> None:
        if request.path == "/":
            respond(_TO_THE_PAGE)
        elif _is_foreign(request):
            respond(_FOREIGN)
        else:
            self._cluster(request, respond)


def _is_foreign(request: HttpRequest) -> bool:
    origin = request.headers.get("origin")
    return origin is not None and origin != f"http://{request.headers.get('host', '')}"
