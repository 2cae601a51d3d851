"""Serves the non-resource paths: version, health checks, discovery, OpenAPI and OIDC."""

import asyncio
import logging
import platform
from collections.abc import Sequence
from http import HTTPStatus

from aiohttp import web

from kvstore_kube.apiserver.context import ServerContext
from kvstore_kube.apiserver.endpoints import discovery
from kvstore_kube.apiserver.endpoints.responses import (
    add_warnings,
    json_response,
    not_found_response,
    object_response,
    text_response,
)
from kvstore_kube.apiserver.request.info import RequestInfo
from kvstore_kube.apiserver.serviceaccount.tokens import KEY_SET_PATH
from kvstore_kube.apiserver.storage.codec import encode
from kvstore_kube.apiserver.storage.store import RpcError
from kvstore_kube.kube_api import openapi, openapi_protobuf, release
from kvstore_kube.kube_api.crd import CustomResource
from kvstore_kube.kube_api.errors import method_not_allowed
from kvstore_kube.kube_api.objects import JsonObject, compact
from kvstore_kube.kube_api.resource import Resource

logger = logging.getLogger(__name__)

_CHECKS = {
    "healthz": ("ping", "etcd"),
    "livez": ("ping", "etcd"),
    "readyz": ("ping", "etcd", "etcd-readiness"),
}
HEALTH_PATHS = tuple(_CHECKS)
_STORE_CHECK_S = 2.0
_HEADS = frozenset(
    {"", ".well-known", "api", "apis", "openapi", "openid", "version", *HEALTH_PATHS}
)
_HASH_CHARS = 32


class Documents:
    """Builds each document on first use, and caches it until the served resources change."""

    def __init__(self, context: ServerContext) -> None:
        self._context = context
        self._made: dict[tuple[str, ...], bytes] = {}
        self._hashes: dict[tuple[str, str], str] = {}
        self._generation = context.resources.generation
        self.warnings: Sequence[str] = ()
        """Sent with discovery, which every client reads: envtest hides the server's log."""

    async def serve(self, request: web.BaseRequest, info: RequestInfo) -> web.StreamResponse | None:
        """Return a document, or None if there is none at this path.

        Raises:
            ApiError: 405, 406.
        """
        segments = tuple(segment for segment in info.path.split("/") if segment)
        head = segments[0] if segments else ""
        if head not in _HEADS:
            return None
        if request.method not in {"GET", "HEAD"}:
            raise method_not_allowed()
        if self._generation != self._context.resources.generation:
            self._made.clear()
            self._hashes.clear()
            self._generation = self._context.resources.generation
        if head in HEALTH_PATHS:
            return await self._health(request, head, segments[1:])
        if head == "openapi":
            return await self._openapi(request, segments[1:])
        if head == "version" and len(segments) == 1:
            return object_response(request, version())
        if not segments:
            return object_response(request, {"paths": self._paths()})
        return self._discovery(request, segments)

    def _discovery(
        self, request: web.BaseRequest, segments: tuple[str, ...]
    ) -> web.StreamResponse | None:
        resources = self._context.resources.discovered()
        match segments:
            case ("api",) | ("apis",):
                response = self._root(request, segments[0])
                add_warnings(response, self.warnings if segments == ("apis",) else ())
                return response
            case (".well-known", "openid-configuration") | ("openid", "v1", "jwks"):
                return self._issuer(request, is_key_set=segments[0] == "openid")
            case ("api", name):
                found = discovery.resource_list(resources, "", name)
            case ("apis", group):
                found = discovery.group(resources, group)
            case ("apis", group, name):
                found = discovery.resource_list(resources, group, name)
            case _:
                found = None
        return None if found is None else object_response(request, found)

    async def _openapi(
        self, request: web.BaseRequest, segments: tuple[str, ...]
    ) -> web.StreamResponse | None:
        match segments:
            case ("v2",):
                return await self._openapi_v2(request)
            case ("v3",):
                return json_response(request, await self._document(("index",)))
            case ("v3", *rest):
                return await self._openapi_v3(request, "/".join(rest))
            case _:
                return None

    def _issuer(self, request: web.BaseRequest, *, is_key_set: bool) -> web.StreamResponse | None:
        """Serve the OIDC discovery document or the JWKS for service account tokens."""
        signer = self._context.signer
        if signer is None:
            return None
        if is_key_set:
            return _cached(request, encode(signer.key_set()), "application/jwk-set+json")
        return _cached(request, encode(signer.configuration()), "application/json")

    def _paths(self) -> list[str]:
        groups = {(r.group, r.version) for r in self._context.resources.discovered() if r.group}
        issuer = {"/.well-known/openid-configuration", KEY_SET_PATH}
        return sorted(
            {"/api", "/api/v1", "/apis", "/healthz", "/livez", "/readyz", "/version"}
            | {"/metrics", "/metrics/slis", "/openapi/v2", "/openapi/v3"}
            | (issuer if self._context.signer else set())
            | {f"/apis/{group}" for group, _ in groups}
            | {f"/apis/{group}/{name}" for group, name in groups}
        )

    def _root(self, request: web.BaseRequest, head: str) -> web.StreamResponse:
        wanted = discovery.aggregated_version(request.headers.get("Accept", ""))
        resources = self._context.resources.discovered()
        if wanted is None:
            value = (
                discovery.core_versions(request.host)
                if head == "api"
                else discovery.groups(resources)
            )
            response = object_response(request, value)
            response.headers["Vary"] = "Accept"
            return response
        key = (head, wanted)
        body = self._made.get(key)
        if body is None:
            value = discovery.aggregated(resources, wanted, is_core=head == "api")
            body = self._made[key] = discovery.document(value)
        content_type = discovery.aggregated_content_type(wanted)
        return _cached(request, body, content_type)

    async def _document(self, key: tuple[str, ...]) -> bytes:
        """Return an OpenAPI document. A cache miss builds it in a thread, since it may be large."""
        body = self._made.get(key)
        if body is None:
            generation, resources = self._generation, tuple(self._context.resources)
            body = await asyncio.to_thread(self._make, key, resources)
            if generation == self._generation:
                self._made[key] = body
        return body

    def _make(self, key: tuple[str, ...], resources: Sequence[Resource]) -> bytes:
        if key[0] == "v2":
            custom = [resource for resource in resources if isinstance(resource, CustomResource)]
            document = openapi.document_v2(custom, [resource.open_api for resource in custom])
            return encode(document) if len(key) == 1 else openapi_protobuf.encoded(document)
        if key == ("index",):
            paths = {}
            for group, name in sorted({(r.group, r.version) for r in resources}):
                path = openapi.group_version_path(group, name)
                tag = _hash(resources, group, name)
                paths[path] = {"serverRelativeURL": f"/openapi/v3/{path}?hash={tag}"}
            for group, name in self._context.resources.remote:
                path = openapi.group_version_path(
                    group, name
                )  # served by the aggregated API server
                paths.setdefault(path, {"serverRelativeURL": f"/openapi/v3/{path}"})
            return encode({"paths": paths})
        _, group, name = key
        members = [r for r in resources if (r.group, r.version) == (group, name)]
        schemas = {r.plural: r.open_api for r in members if isinstance(r, CustomResource)}
        return encode(openapi.document_v3(members, schemas))

    async def _openapi_v3(self, request: web.BaseRequest, path: str) -> web.StreamResponse | None:
        for resource in self._context.resources:
            group, name = resource.group, resource.version
            if openapi.group_version_path(group, name) != path:
                continue
            current = self._hashes.get((group, name))
            if current is None:
                current = _hash(tuple(self._context.resources), group, name)
                self._hashes[group, name] = current
            requested = request.query.get("hash")
            if requested not in (None, current):
                where = f"/openapi/v3/{path}?hash={current}"
                return web.Response(
                    status=HTTPStatus.MOVED_PERMANENTLY, headers={"Location": where}
                )
            return _cached(request, await self._document(("v3", group, name)), "application/json")
        return None

    async def _openapi_v2(self, request: web.BaseRequest) -> web.StreamResponse:
        accept = request.headers.get("Accept", "")
        if "protobuf" in accept and "application/json" not in accept:
            return _cached(request, await self._document(("v2", "protobuf")), openapi.V2_PROTOBUF)
        return _cached(request, await self._document(("v2",)), "application/json")

    async def _health(
        self, request: web.BaseRequest, kind: str, names: tuple[str, ...]
    ) -> web.StreamResponse | None:
        checks = dict.fromkeys(_CHECKS[kind], True)
        if names:
            if len(names) > 1 or names[0] not in checks:
                return not_found_response()
            checks = {names[0]: checks[names[0]]}
        excluded = request.query.getall("exclude", [])
        asked = [name for name in checks if name.startswith("etcd") and name not in excluded]
        if asked and kind != "livez":  # restarting this server would not bring the store back
            checks |= dict.fromkeys(asked, await self._has_store())
        failed = [
            name for name, is_healthy in checks.items() if not is_healthy and name not in excluded
        ]
        if not failed and "verbose" not in request.query:
            return text_response("ok")
        lines = [
            f"[+]{name} excluded: ok" if name in excluded
            else f"[+]{name} ok" if is_healthy
            else f"[-]{name} failed: reason withheld"
            for name, is_healthy in checks.items()
        ]  # fmt: skip
        lines.append(f"{kind} check {'failed' if failed else 'passed'}\n")
        code = HTTPStatus.INTERNAL_SERVER_ERROR if failed else HTTPStatus.OK
        return text_response("\n".join(lines), code=code)

    async def _has_store(self) -> bool:
        """Whether the store serves a linearizable read in time, and the cache is of its history."""
        try:
            async with asyncio.timeout(_STORE_CHECK_S):
                await self._context.store.revision()
        except (RpcError, TimeoutError) as failure:
            logger.warning("the store fails its health check", extra={"failure": repr(failure)})
            return False
        return not self._context.cache.is_obsolete


def _hash(resources: Sequence[Resource], group: str, name: str) -> str:
    """Return a hash that changes with a group version's OpenAPI document, without building it."""
    members = sorted(
        f"{r.plural} {r.kind} {r.is_namespaced}"
        f" {compact(r.open_api) if isinstance(r, CustomResource) else ''}"
        for r in resources
        if (r.group, r.version) == (group, name)
    )
    return discovery.etag(f"{release.current()} {members}".encode()).strip('"')[:_HASH_CHARS]


def _cached(request: web.BaseRequest, body: bytes, content_type: str) -> web.Response:
    """Return a document with an ETag, or 304 if the client's copy is current."""
    tag = discovery.etag(body)
    headers = {"ETag": tag, "Vary": "Accept", "Cache-Control": "public"}
    if request.headers.get("If-None-Match") == tag:
        return web.Response(status=HTTPStatus.NOT_MODIFIED, headers=headers)
    return web.Response(body=body, headers=headers | {"Content-Type": content_type})


def version() -> JsonObject:
    """Return the content of `/version`."""
    machine = {"x86_64": "amd64", "aarch64": "arm64"}.get(platform.machine(), platform.machine())
    served = release.current()
    return {
        "major": "1",
        "minor": str(served.minor),
        "emulationMajor": "1",
        "emulationMinor": str(served.minor),
        "minCompatibilityMajor": "1",
        "minCompatibilityMinor": str(served.minor - 1),
        "gitVersion": f"{served.version}+kvstore",
        "gitCommit": "",
        "gitTreeState": "clean",
        "buildDate": "1970-01-01T00:00:00Z",
        "goVersion": f"python{platform.python_version()}",
        "compiler": platform.python_implementation(),
        "platform": f"{platform.system().lower()}/{machine}",
    }
