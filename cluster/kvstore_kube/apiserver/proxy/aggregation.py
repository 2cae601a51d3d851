"""The aggregation layer: proxies the group versions that APIServices delegate to other servers.

Each server is probed periodically for availability and discovery. Proxied requests identify the
user in `X-Remote-*` headers, which the server trusts because of our front-proxy client certificate.
"""

import asyncio
import base64
import json
import logging
import ssl
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from http import HTTPStatus
from urllib.parse import quote

import aiohttp
from aiohttp import web
from yarl import URL

from kvstore.base.certificate_files import load_key_pair_files
from kvstore.base.trust import client_context
from kvstore_kube.apiserver.bootstrap import MANAGER
from kvstore_kube.apiserver.config import AggregatorFiles, Config
from kvstore_kube.apiserver.context import ServerContext
from kvstore_kube.apiserver.proxy.forwarding import (
    HOP_BY_HOP,
    forwarded,
    upgraded,
    without,
    without_credentials,
)
from kvstore_kube.apiserver.proxy.upgrades import Destination, wants_upgrade
from kvstore_kube.apiserver.registry import rules, writing
from kvstore_kube.apiserver.registry.call import RegistryCall
from kvstore_kube.apiserver.request.info import RequestInfo
from kvstore_kube.apiserver.request.user import AUTHENTICATED, LOOPBACK_USER, MASTERS, User
from kvstore_kube.apiserver.service_resolver import NoBackend, OneAddress, backend
from kvstore_kube.apiserver.storage.entries import Entry
from kvstore_kube.apiserver.storage.store import RpcError
from kvstore_kube.kube_api.catalogue import BY_PLURAL
from kvstore_kube.kube_api.errors import ApiError, service_unavailable
from kvstore_kube.kube_api.objects import (
    JsonObject,
    list_at,
    member,
    object_at,
    read_json,
    string_at,
)
from kvstore_kube.kube_api.resource import Kind, Resource, Subresource

logger = logging.getLogger(__name__)

API_SERVICES = BY_PLURAL["apiregistration.k8s.io", "v1", "apiservices"]
USER_HEADER, GROUP_HEADER, EXTRA_PREFIX = "X-Remote-User", "X-Remote-Group", "X-Remote-Extra-"
AUTHENTICATION_CONFIG_MAP = "extension-apiserver-authentication"
_IDENTITY_PREFIX = "x-remote-"
_AGGREGATOR = User("system:kube-aggregator", (MASTERS, AUTHENTICATED))
"""The identity used for discovery probes, which every API server authorizes."""
UNAVAILABLE_PAUSE_S = 1.0
AVAILABLE_PAUSE_S = 30.0
_DISCOVERY_TIMEOUT_S = 5.0


@dataclass(frozen=True, slots=True)
class _Server:
    """The server behind an APIService."""

    name: str
    address: tuple[str, int]
    port: int
    tls: ssl.SSLContext

    def url(self, path: str) -> URL:
        """Return a URL whose host is the service's DNS name, to match its certificate."""
        return URL(f"https://{self.name}:{self.port}{path}", encoded=True)

    def connector(self) -> aiohttp.TCPConnector:
        return aiohttp.TCPConnector(ssl=self.tls, resolver=OneAddress(*self.address))


class Aggregation:
    """Proxies requests to aggregated API servers, and tracks their availability."""

    def __init__(self, context: ServerContext, identity: AggregatorFiles | None) -> None:
        self._context = context
        self._identity = identity
        self._fallbacks: tuple[Resource, ...] = ()
        self._tls: dict[str, tuple[Entry, ssl.SSLContext]] = {}
        """TLS contexts by APIService key, each with the entry that it was built from."""

    def service_for(self, info: RequestInfo) -> Entry | None:
        """Return the non-local APIService that serves the request, if there is one."""
        group, version = info.group, info.version
        if not info.is_resource:
            match info.path.strip("/").split("/"):
                case ["openapi", "v3", "apis", group, version] | ["apis", group, version]:
                    pass
                case _:
                    return None
        entry = self._context.find(API_SERVICES, "", f"{version}.{group}")
        return entry if entry is not None and _is_remote(entry) else None

    async def serve(
        self, request: web.BaseRequest, user: User, service: Entry
    ) -> web.StreamResponse:
        """Proxy a request to the server behind an APIService, and stream its response back.

        Raises:
            ApiError: 503, the server is unreachable.
        """
        try:
            server = self._server(service)
        except (NoBackend, OSError, ValueError) as error:
            raise service_unavailable(f"service unavailable: {error}") from error
        headers = _headers_for(request, user)
        if wants_upgrade(request):
            return await _upgraded(request, server, headers)
        url = server.url(request.rel_url.raw_path_qs)
        return await forwarded(request, url, headers, server.connector())

    def _server(self, entry: Entry) -> _Server:
        """Return the server behind an APIService.

        Raises:
            NoBackend: the service has no ready endpoint.
            OSError, ValueError: the CA bundle cannot be read.
        """
        spec = object_at(entry.decoded(), "spec")
        reference = object_at(spec, "service")
        namespace, name = string_at(reference, "namespace"), string_at(reference, "name")
        port = int(reference.get("port") or 443)
        address = backend(self._context.find, namespace, name, port)
        source, tls = self._tls.get(entry.key, (None, None))
        if tls is None or source is not entry:
            tls = self._context_of(spec)
            self._tls[entry.key] = (entry, tls)
        return _Server(f"{name}.{namespace}.svc", address, port, tls)

    def _context_of(self, spec: JsonObject) -> ssl.SSLContext:
        bundle = string_at(spec, "caBundle")
        context = client_context(pem=base64.b64decode(bundle) if bundle else None)
        if member(spec, "insecureSkipTLSVerify") is True:
            context.check_hostname = False
            context.verify_mode = ssl.CERT_NONE
        if self._identity is not None:
            load_key_pair_files(context, self._identity.certificate, self._identity.key)
        return context

    # --- availability and discovery ---

    def offer(self, fallbacks: tuple[Resource, ...]) -> None:
        """Have these resources served locally, whenever no APIService has their group."""
        self._fallbacks = fallbacks
        self._settle_fallbacks(self._remote_services())

    def _settle_fallbacks(self, services: list[Entry]) -> None:
        taken = {string_at(entry.decoded(), "spec", "group") for entry in services}
        kept = tuple(resource for resource in self._fallbacks if resource.group not in taken)
        self._context.resources.set_fallbacks(kept)

    def _remote_services(self) -> list[Entry]:
        entries = self._context.cache.range(self._context.prefix(API_SERVICES))
        return list(filter(_is_remote, entries))

    async def run(self) -> None:
        """Probe the servers periodically, after each change, and more often while one is down."""
        cache = self._context.cache
        while True:
            await cache.is_ready.wait()
            watcher = cache.watch(self._context.prefix(API_SERVICES), after=None)
            assert watcher is not None
            while not watcher.has_ended:
                try:
                    is_healthy = await self.refresh()
                except (ApiError, RpcError) as failure:
                    logger.warning("cannot update an APIService: %s", failure)
                    is_healthy = False
                await watcher.take(AVAILABLE_PAUSE_S if is_healthy else UNAVAILABLE_PAUSE_S)

    async def refresh(self) -> bool:
        """Probe every server once and update its condition; return whether all are available."""
        entries = self._remote_services()
        self._settle_fallbacks(entries)
        if not entries:
            self._context.resources.set_remote({})
            return True
        known = self._context.resources.remote
        served: dict[tuple[str, str], tuple[Resource, ...]] = {}
        is_healthy = True
        for entry, found in zip(
            entries, await asyncio.gather(*map(self._probe, entries)), strict=True
        ):
            spec = object_at(entry.decoded(), "spec")
            place = string_at(spec, "group"), string_at(spec, "version")
            if isinstance(found, NoBackend):
                is_healthy = False
                condition = ("False", found.reason, found.condition)
                if place in known:
                    served[place] = known[place]  # keep it in discovery; requests get 503 meanwhile
            else:
                condition = ("True", "Passed", "all checks passed")
                served[place] = found
            await self._set_available(entry, *condition)
        self._context.resources.set_remote(served)
        return is_healthy

    async def _probe(self, entry: Entry) -> "tuple[Resource, ...] | NoBackend":
        """Return the resources of a server's group version, or the reason why it is unavailable."""
        spec = object_at(entry.decoded(), "spec")
        group, version = string_at(spec, "group"), string_at(spec, "version")
        try:
            server = self._server(entry)
        except NoBackend as error:
            return error
        except (OSError, ValueError) as error:
            return _discovery_failure(str(error))
        url = server.url(f"/apis/{group}/{version}")
        timeout = aiohttp.ClientTimeout(total=_DISCOVERY_TIMEOUT_S)
        headers = [("Accept", "application/json"), *_identity_headers(_AGGREGATOR)]
        try:
            async with (
                aiohttp.ClientSession(connector=server.connector(), timeout=timeout) as http,
                http.get(url, headers=headers, allow_redirects=False) as response,
            ):
                if response.status >= HTTPStatus.MULTIPLE_CHOICES:
                    return _discovery_failure(f"bad status from {url}: {response.status}")
                return tuple(_resources(group, version, read_json(await response.read())))
        except (aiohttp.ClientError, OSError, ValueError) as error:
            return _discovery_failure(f"failing or missing response from {url}: {error!r}")

    async def _set_available(self, entry: Entry, status: str, reason: str, message: str) -> None:
        """Set the APIService's `Available` condition, if it has changed."""
        wanted = {"type": "Available", "status": status, "reason": reason, "message": message}
        call = RegistryCall(
            context=self._context,
            resource=API_SERVICES,
            user=LOOPBACK_USER,
            name=string_at(entry.decoded(), "metadata", "name"),
            subresource="status",
            manager=MANAGER,
        )

        async def change(live: JsonObject) -> JsonObject:
            present = list_at(live, "status", "conditions")
            before: JsonObject = next(
                (condition for condition in present if condition["type"] == "Available"), {}
            )
            if before.items() >= wanted.items():
                return live
            since = before.get("lastTransitionTime") if before.get("status") == status else None
            condition = wanted | {"lastTransitionTime": since or self._context.now()}
            others = [condition for condition in present if condition.get("type") != "Available"]
            status_now = object_at(live, "status") | {"conditions": [condition, *others]}
            return rules.owned_by_update(call, live | {"status": status_now}, live)

        try:
            await writing.modify(call, change)
        except ApiError as error:
            if error.reason not in {"NotFound", "Conflict"}:
                raise


def _discovery_failure(why: str) -> NoBackend:
    return NoBackend(why, reason="FailedDiscoveryCheck", condition=why)


def _is_remote(service: Entry) -> bool:
    return bool(object_at(service.decoded(), "spec", "service"))


def client_cas(config: Config) -> Iterator[JsonObject]:
    """Yield the ConfigMap from which aggregated API servers read the client CAs to trust."""
    data = {}
    if config.tls is not None and config.tls.client_ca is not None:
        data["client-ca-file"] = config.tls.client_ca.read_text()
    if config.aggregator is not None and config.aggregator.client_ca is not None:
        lists = {
            "allowed-names": config.aggregator.names,
            "username-headers": [USER_HEADER],
            "group-headers": [GROUP_HEADER],
            "extra-headers-prefix": [EXTRA_PREFIX],
        }
        data["requestheader-client-ca-file"] = config.aggregator.client_ca.read_text()
        data |= {f"requestheader-{name}": json.dumps(texts) for name, texts in lists.items()}
    if data:
        metadata = {"name": AUTHENTICATION_CONFIG_MAP, "namespace": "kube-system"}
        head = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata}
        yield head | {"data": data}


def _headers_for(request: web.BaseRequest, user: User) -> list[tuple[str, str]]:
    """Return the headers to forward, with credentials and identity headers replaced by ours."""
    kept = [
        (name, value)
        for name, value in without(without_credentials(request), HOP_BY_HOP)
        if not name.lower().startswith(_IDENTITY_PREFIX)
    ]
    return [*kept, *_identity_headers(user)]


def _identity_headers(user: User) -> Iterator[tuple[str, str]]:
    yield USER_HEADER, user.name
    for group in user.groups:
        yield GROUP_HEADER, group
    for key, values in user.extra.items():
        for value in values:
            yield f"{EXTRA_PREFIX}{quote(key, safe='')}", value


async def _upgraded(
    request: web.BaseRequest, server: _Server, headers: list[tuple[str, str]]
) -> web.StreamResponse:
    host, port = server.address
    place = f"https://[{host}]:{port}" if ":" in host else f"https://{host}:{port}"
    to = Destination(place, request.rel_url.raw_path_qs, server.tls, server.name)
    upgrade = [(n, v) for n, v in request.headers.items() if n.lower() in ("connection", "upgrade")]
    return await upgraded(request, to, [*headers, *upgrade])


def _resources(group: str, version: str, document: JsonObject) -> Iterator[Resource]:
    """Yield the resources of an APIResourceList.

    Metrics adapters list subresources without their parent (`pods/requests`), or nothing at all. To
    keep them in discovery, a resource without a kind stands for the parent, and one without a name
    for the empty list.
    """
    listed: list[JsonObject] = list_at(document, "resources") or [{}]
    parents: dict[str, JsonObject] = {}
    parts: dict[str, list[Subresource]] = {}
    for described in listed:
        plural, _, part = string_at(described, "name").partition("/")
        if part:
            kind = _kind(group, version, described)
            parts.setdefault(plural, []).append(Subresource(part, _texts(described, "verbs"), kind))
            parents.setdefault(plural, {"namespaced": described.get("namespaced")})
        else:
            parents[plural] = described
    for plural, described in parents.items():
        yield Resource(
            group=group,
            version=version,
            kind=string_at(described, "kind"),
            plural=plural,
            singular=string_at(described, "singularName"),
            is_namespaced=described.get("namespaced") is True,
            verbs=_texts(described, "verbs"),
            short_names=_texts(described, "shortNames"),
            categories=_texts(described, "categories"),
            subresources=tuple(parts.get(plural, ())),
        )


def _kind(group: str, version: str, listed: Mapping[str, object]) -> Kind:
    return Kind(
        str(listed.get("group") or group),
        str(listed.get("version") or version),
        str(listed.get("kind") or ""),
    )


def _texts(listed: JsonObject, name: str) -> tuple[str, ...]:
    return tuple(map(str, list_at(listed, name)))
