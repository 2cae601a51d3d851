"""The HTTP implementation of `Api`."""

from collections.abc import AsyncIterator
from contextlib import AsyncExitStack
from http import HTTPStatus
from types import TracebackType
from typing import Self
from urllib.parse import quote

import aiohttp
import msgspec

from kvstore_kube.informer.api import (
    ANYHOW,
    ApiError,
    DeleteOptions,
    ObjectList,
    PatchKind,
    Ref,
    Unreachable,
    WatchEvent,
    WatchEventType,
    ref_to,
)
from kvstore_kube.informer.connection import Connection
from kvstore_kube.informer.transport import Transport, described
from kvstore_kube.kube_api.accessors import namespace_of
from kvstore_kube.kube_api.objects import (
    JsonObject,
    JsonValue,
    integer_at,
    list_at,
    member,
    object_at,
    string_at,
)
from kvstore_kube.kube_api.resource import Resource

_LINE_BYTES_MAX = 16 << 20
_REQUESTS_MAX = 100
"""The maximum number of concurrent requests; more are queued. Watches are not counted."""
_LEASES = "/apis/coordination.k8s.io/"
_REQUEST_TIMEOUT_S = 60
_WATCH_TIMEOUT_S = 300
_WRONG_PATH = (HTTPStatus.FORBIDDEN, HTTPStatus.NOT_FOUND, HTTPStatus.METHOD_NOT_ALLOWED)
_decode = msgspec.json.decode
_encode = msgspec.json.encode


class HttpApi:
    """A client of one API server. Use it with `async with`, which closes its connections.

    `field_manager` is recorded in managedFields as the owner of the fields that this client
    changes. Entering runs a kubeconfig's `exec` program, and may raise `CredentialPluginFailed`.
    """

    def __init__(self, connection: Connection, *, field_manager: str) -> None:
        self._connection = connection
        self._transport = Transport(connection)
        self._manager = field_manager
        self._patch_kinds: dict[tuple[str, str], PatchKind] = {}
        """By group and plural, for the resources that have refused a strategic patch."""
        self._requests: aiohttp.ClientSession | None = None
        self._watches: aiohttp.ClientSession | None = None
        self._leases: aiohttp.ClientSession | None = None
        """A separate pool for leases, so that a renewal never queues behind other requests."""

    async def __aenter__(self) -> Self:
        self._transport = Transport(self._connection)  # its lock belongs to one event loop
        await self._transport.credential()
        self._requests = self._session(_REQUESTS_MAX)
        self._watches = self._session(0)
        self._leases = self._session(_REQUESTS_MAX)
        return self

    def _session(self, connections_max: int) -> aiohttp.ClientSession:
        """Return a session with its own connections; 0: without a limit."""
        return aiohttp.ClientSession(
            connector=self._transport.connector(connections_max),
            timeout=aiohttp.ClientTimeout(total=_REQUEST_TIMEOUT_S),
            read_bufsize=_LINE_BYTES_MAX,
            headers={"User-Agent": self._manager, "Accept": "application/json"},
        )

    async def __aexit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        async with AsyncExitStack() as closing:  # closes all of them, even if canceled meanwhile
            for session in (self._requests, self._watches, self._leases):
                if session is not None:
                    closing.push_async_callback(session.close)

    async def get(self, ref: Ref, subresource: str = "") -> JsonObject:
        """Return one object."""
        return await self._call("GET", path_of(*ref, subresource))

    async def version(self) -> JsonObject:
        """Return the API server's `/version`."""
        return await self._call("GET", "/version")

    async def list(
        self, resource: Resource, *, namespace: str = "", labels: str = "", fields: str = ""
    ) -> ObjectList:
        """Return a whole collection; adds the kind to each item, which the server leaves out."""
        query = _without_empty(labelSelector=labels, fieldSelector=fields)
        response = await self._call("GET", path_of(resource, namespace), query)
        named = {"apiVersion": resource.api_version, "kind": resource.kind}
        items = [named | item for item in list_at(response, "items")]
        return ObjectList(items, string_at(response, "metadata", "resourceVersion"))

    async def watch(
        self,
        resource: Resource,
        *,
        resource_version: str,
        labels: str = "",
        fields: str = "",
        namespace: str = "",
    ) -> AsyncIterator[WatchEvent]:
        """Yield changes after `resource_version`, until the server closes the watch."""
        query = _without_empty(
            watch="true",
            allowWatchBookmarks="true",
            resourceVersion=resource_version,
            labelSelector=labels,
            fieldSelector=fields,
            timeoutSeconds=str(_WATCH_TIMEOUT_S),
        )
        timeout = aiohttp.ClientTimeout(total=None, sock_read=_WATCH_TIMEOUT_S + 30)
        try:
            async with self._transport.request(
                _opened(self._watches),
                "GET",
                path_of(resource, namespace),
                {},
                params=query,
                timeout=timeout,
            ) as response:
                if response.status >= 400:  # noqa: PLR2004 - HTTP
                    raise _error(response.status, await response.read())
                async for line in response.content:
                    yield _event(line)
        except (aiohttp.ClientError, TimeoutError, ValueError) as error:
            raise Unreachable(f"watch of {resource.plural}: {described(error)}") from error

    async def create(self, resource: Resource, body: JsonObject) -> JsonObject:
        """Create an object in its `metadata.namespace`."""
        path = path_of(resource, namespace_of(body))
        try:
            return await self._call("POST", path, self._owned(), body)
        except ApiError as error:
            if error.code not in _WRONG_PATH or not resource.is_namespaced or namespace_of(body):
                raise
            message = f"{error.message} (the {resource.kind} has no metadata.namespace)"
            raise ApiError(error.code, error.reason, message, details=error.details) from None

    async def post(self, ref: Ref, subresource: str, body: JsonObject) -> JsonObject:
        """Post to a subresource."""
        return await self._call("POST", path_of(*ref, subresource), self._owned(), body)

    async def update(
        self, resource: Resource, body: JsonObject, *, subresource: str = ""
    ) -> JsonObject:
        """Replace the object that `body` names."""
        path = path_of(*ref_to(resource, body), subresource)
        return await self._call("PUT", path, self._owned(), body)

    async def patch(
        self,
        ref: Ref,
        patch: JsonValue,
        *,
        kind: PatchKind | None = None,
        subresource: str = "",
    ) -> JsonObject:
        """Patch an object: by default strategically, or with a merge patch if it is custom."""
        path, place = path_of(*ref, subresource), (ref.resource.group, ref.resource.plural)
        chosen = kind or self._patch_kinds.get(place, PatchKind.STRATEGIC)
        try:
            return await self._call("PATCH", path, self._owned(), patch, media_type=chosen.value)
        except ApiError as error:
            # Only the server knows: a `Resource` looks the same for a CRD and an aggregated API.
            if kind is not None or error.code != HTTPStatus.UNSUPPORTED_MEDIA_TYPE:
                raise
        self._patch_kinds[place] = PatchKind.MERGE
        return await self.patch(ref, patch, kind=PatchKind.MERGE, subresource=subresource)

    async def delete(self, ref: Ref, options: DeleteOptions = ANYHOW) -> None:
        """Delete an object."""
        body: JsonObject = {"apiVersion": "v1", "kind": "DeleteOptions"}
        preconditions = _without_empty(uid=options.uid, resourceVersion=options.resource_version)
        if preconditions:
            body["preconditions"] = preconditions
        if options.propagation:
            body["propagationPolicy"] = options.propagation
        if options.grace_s is not None:
            body["gracePeriodSeconds"] = options.grace_s
        await self._call("DELETE", path_of(*ref), {}, body)

    async def delete_collection(self, resource: Resource, namespace: str) -> None:
        """Delete all objects of a resource in a namespace."""
        body = {"apiVersion": "v1", "kind": "DeleteOptions", "propagationPolicy": "Background"}
        await self._call("DELETE", path_of(resource, namespace), {}, body)

    async def raw(self, path: str) -> JsonObject:
        """GET a non-resource path, such as a discovery document."""
        return await self._call("GET", path)

    async def _call(
        self,
        method: str,
        path: str,
        query: dict[str, str] | None = None,
        body: JsonValue = None,
        *,
        media_type: str = "application/json",
    ) -> JsonObject:
        session = _opened(self._leases if path.startswith(_LEASES) else self._requests)
        try:
            async with self._transport.request(
                session,
                method,
                path,
                {"Content-Type": media_type},
                params=query,
                data=None if body is None else _encode(body),
            ) as response:
                content = await response.read()
        except (aiohttp.ClientError, TimeoutError) as error:
            raise Unreachable(f"{method} {path}: {described(error)}") from error
        if response.status >= 400:  # noqa: PLR2004 - HTTP
            raise _error(response.status, content)
        try:
            decoded = _decode(content)
        except msgspec.DecodeError as error:
            raise Unreachable(f"{method} {path}: the response is not JSON") from error
        return decoded if isinstance(decoded, dict) else {}

    def _owned(self) -> dict[str, str]:
        return {"fieldManager": self._manager}


def _opened(session: aiohttp.ClientSession | None) -> aiohttp.ClientSession:
    assert session is not None, "used outside of `async with`"
    return session


def path_of(resource: Resource, namespace: str = "", name: str = "", subresource: str = "") -> str:
    """Return the URL path of a collection, an object or a subresource."""
    parts = ["apis", resource.group] if resource.group else ["api"]
    parts.append(resource.version)
    if namespace and resource.is_namespaced:
        parts += ["namespaces", namespace]
    parts += [part for part in (resource.plural, name, subresource) if part]
    return "/" + "/".join(quote(part, safe="") for part in parts)


def _without_empty(**values: str) -> dict[str, str]:
    return {name: value for name, value in values.items() if value}


def _event(line: bytes) -> WatchEvent:
    """Parse one line of a watch.

    Raises:
        ApiError: the line is an ERROR event, which terminates the watch.
        ValueError: the line is not an event.
    """
    decoded = _decode(line)
    if string_at(decoded, "type") == "ERROR":
        raise _status_error(object_at(decoded, "object"), 500)
    return WatchEvent(WatchEventType(member(decoded, "type")), object_at(decoded, "object"))


def _error(code: int, content: bytes) -> ApiError:
    try:
        status = _decode(content)
    except msgspec.DecodeError:
        return ApiError(code, "", content[:200].decode(errors="replace").strip())
    return _status_error(status, code)


def _status_error(status: JsonValue, code: int) -> ApiError:
    return ApiError(
        integer_at(status, "code", default=code),
        string_at(status, "reason"),
        string_at(status, "message"),
        details=object_at(status, "details") or None,
    )
