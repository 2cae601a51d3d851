"""Decides who may use the kubelet's API, by asking the API server.

A client has a certificate from the cluster's CA or a bearer token, and needs the right to a
subresource of the Node. A certificate in `system:masters`, as the API server has, needs no review.
"""

import hashlib
import logging
from http import HTTPStatus

from aiohttp import web

from kvstore.base.clock import Clock
from kvstore_kube.informer.api import Api, ApiError, Unreachable
from kvstore_kube.informer.resources import resource
from kvstore_kube.kube_api.objects import JsonObject, member, object_at

logger = logging.getLogger(__name__)

CACHED_S = 10.0
"""How long a decision is reused, and so how long a revoked token or right may still work."""
CACHED_MAX = 1024
_TOKEN_REVIEWS = resource("authentication.k8s.io/v1", "tokenreviews")
_ACCESS_REVIEWS = resource("authorization.k8s.io/v1", "subjectaccessreviews")
_SUBRESOURCES = {
    "metrics": ("metrics",),
    "stats": ("stats",),
    "pods": ("pods", "proxy"),
    "healthz": ("healthz", "proxy"),
}
"""By a path's first segment, the subresources of which one suffices; otherwise it is `proxy`."""
_SESSIONS = ("exec", "attach", "portForward")


class Access:
    """Authenticates and authorizes requests to the kubelet of `node`."""

    def __init__(self, api: Api, clock: Clock, node: str) -> None:
        self._api = api
        self._clock = clock
        self._node = node
        self._decisions: dict[tuple[object, ...], tuple[float, HTTPStatus, str]] = {}

    async def refusal(self, request: web.Request) -> web.Response | None:
        """Return a response with 401, 403 or 503, unless the request is allowed."""
        user = _user_of_certificate(request)
        if user and "system:masters" in user["groups"]:
            return None
        scheme, _, token = request.headers.get("Authorization", "").partition(" ")
        token = token.strip() if scheme.lower() == "bearer" and token.isascii() else ""
        segment = request.path.split("/")[1]
        # A WebSocket begins with a GET, but the right to read must not run commands.
        verb = "get" if request.method in ("GET", "HEAD") and segment not in _SESSIONS else "create"
        subresources = _SUBRESOURCES.get(segment, ("proxy",))
        key = str(user), hashlib.sha256(token.encode()).digest(), verb, subresources
        now = self._clock.monotonic()
        until, status, text = self._decisions.get(key, (now, HTTPStatus.UNAUTHORIZED, ""))
        if now >= until:
            try:
                user = user or await self._user_of_token(token)
                status, text = await self._decide(user, verb, subresources)
            except (ApiError, Unreachable) as error:
                logger.warning("cannot review a request", extra={"error": str(error)})
                text = "the API server did not review the request"
                return web.Response(status=HTTPStatus.SERVICE_UNAVAILABLE, text=text)
            self._decisions[key] = now + CACHED_S, status, text
            if len(self._decisions) > CACHED_MAX:
                del self._decisions[next(iter(self._decisions))]
        return None if status is HTTPStatus.OK else web.Response(status=status, text=text)

    async def _user_of_token(self, token: str) -> JsonObject:
        if not token:
            return {}
        review = await self._api.create(_TOKEN_REVIEWS, {"spec": {"token": token}})
        is_valid = member(review, "status", "authenticated") is True
        return object_at(review, "status", "user") if is_valid else {}

    async def _decide(
        self, user: JsonObject, verb: str, subresources: tuple[str, ...]
    ) -> tuple[HTTPStatus, str]:
        if not user:
            return HTTPStatus.UNAUTHORIZED, "Unauthorized"
        name = user["username"]
        who = {"user": name} | {key: user[key] for key in ("uid", "groups", "extra") if key in user}
        action = {"verb": verb, "version": "v1", "resource": "nodes", "name": self._node}
        for subresource in subresources:
            spec = who | {"resourceAttributes": action | {"subresource": subresource}}
            review = await self._api.create(_ACCESS_REVIEWS, {"spec": spec})
            if member(review, "status", "allowed") is True:
                return HTTPStatus.OK, ""
        needed = f"verb={verb}, resource=nodes, subresource(s)=[{' '.join(subresources)}]"
        return HTTPStatus.FORBIDDEN, f"Forbidden (user={name}, {needed})"


def _user_of_certificate(request: web.Request) -> JsonObject:
    """Return the UserInfo of the client's certificate, which the handshake has verified."""
    certificate = request.get_extra_info("peercert") or {}
    subject = [field for part in certificate.get("subject", ()) for field in part]
    if not subject:
        return {}
    groups = [value for name, value in subject if name == "organizationName"]
    name = dict(subject).get("commonName", "")
    return {"username": name, "groups": [*groups, "system:authenticated"]}
