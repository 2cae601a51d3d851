"""Wires up the API server, listens, and dispatches each request to its handler."""

import asyncio
import logging
import ssl
from collections.abc import AsyncIterator, Awaitable, Mapping
from contextlib import AsyncExitStack, asynccontextmanager
from functools import partial
from http import HTTPStatus
from ipaddress import IPv4Network

from aiohttp import web

from kvstore.base.certificate_files import load_key_pair_files
from kvstore.base.clock import Clock, SystemClock
from kvstore.base.entropy import Entropy, SystemEntropy
from kvstore.base.trust import client_context, trust
from kvstore_kube.apiserver import stored_release
from kvstore_kube.apiserver.admission.chain import plugins
from kvstore_kube.apiserver.authentication.authenticator import Authenticator
from kvstore_kube.apiserver.authentication.impersonation import Impersonation
from kvstore_kube.apiserver.authorization.nodes import NodeAuthorizer
from kvstore_kube.apiserver.authorization.rbac import action_of
from kvstore_kube.apiserver.config import Config, TlsFiles
from kvstore_kube.apiserver.context import Resources, ServerContext
from kvstore_kube.apiserver.crd_controller import CustomResources
from kvstore_kube.apiserver.endpoints import resources, subresources
from kvstore_kube.apiserver.endpoints.component_statuses import ComponentStatuses
from kvstore_kube.apiserver.endpoints.documents import HEALTH_PATHS, Documents
from kvstore_kube.apiserver.endpoints.resources import ResourceRequest
from kvstore_kube.apiserver.endpoints.responses import (
    add_warnings,
    error_response,
    not_found_response,
)
from kvstore_kube.apiserver.endpoints.reviews import Reviews
from kvstore_kube.apiserver.exchange import Exchange, Filter, filtered
from kvstore_kube.apiserver.filters.metrics import Metrics
from kvstore_kube.apiserver.flow_control.dispatcher import FlowControl
from kvstore_kube.apiserver.listener import HttpServer, Listener
from kvstore_kube.apiserver.proxy import connect as proxied
from kvstore_kube.apiserver.proxy.aggregation import Aggregation
from kvstore_kube.apiserver.proxy.resource_metrics import ResourceMetrics
from kvstore_kube.apiserver.proxy.upgrades import wants_upgrade
from kvstore_kube.apiserver.request import deadline, offloading
from kvstore_kube.apiserver.request.info import RequestInfo, check_path, check_route, read
from kvstore_kube.apiserver.request.user import LOOPBACK_USER, User
from kvstore_kube.apiserver.service_repair import ServiceRepair
from kvstore_kube.apiserver.serviceaccount.keys import verification_keys
from kvstore_kube.apiserver.serviceaccount.tokens import TokenSigner
from kvstore_kube.apiserver.storage import compactor
from kvstore_kube.apiserver.storage.codec import Unreadable
from kvstore_kube.apiserver.storage.encryption import Encryption
from kvstore_kube.apiserver.storage.encryption_checks import EncryptionChecks
from kvstore_kube.apiserver.storage.store import (
    Effects,
    OutcomeUnknown,
    Replaced,
    RpcError,
    Store,
    Tls,
    TooManyRequests,
    Unavailable,
    connect,
    is_too_large,
    recording,
)
from kvstore_kube.apiserver.storage.watch_cache import WatchCache
from kvstore_kube.apiserver.upkeep import Upkeep
from kvstore_kube.kube_api import catalogue, release, resource_metrics
from kvstore_kube.kube_api.errors import (
    ApiError,
    internal,
    resource_not_found,
    too_many_requests,
)

logger = logging.getLogger(__name__)

SHUTDOWN_S = 2.0
_serve_subresource = partial(
    subresources.serve, handlers={**subresources.HANDLERS, **proxied.HANDLERS}
)


class ApiServer:
    """An API server, which serves inside the `running` context."""

    def __init__(
        self, config: Config, *, clock: Clock | None = None, entropy: Entropy | None = None
    ) -> None:
        self.config = config
        self.port = config.port
        self.listener: Listener | None = None
        self.release = release.current()
        """The release that is served; it is read from the store when the server starts."""
        self._clock = clock or SystemClock()
        self._client = connect(config.endpoints, tls=_store_tls(config))
        encryption = Encryption(config.encryption_file, root=config.root)
        store = Store(self._client, clock=self._clock, encryption=encryption)
        self.context = ServerContext(
            store=store,
            cache=WatchCache(store, root=config.root),
            clock=self._clock,
            entropy=entropy or SystemEntropy(),
            resources=Resources(()),
            root=config.root,
            service_network=IPv4Network(config.service_range),
            node_ports=config.node_ports,
            token_lifetime_s_max=config.token_lifetime_s_max,
            store_endpoints=self._client.endpoints,
        )
        if config.kubelet is not None:
            self.context.kubelet_tls = _kubelet_tls(config.kubelet)
        if config.service_account_key is not None:
            self.context.signer = TokenSigner(
                config.service_account_key.read_bytes(),
                issuers=config.issuers,
                clock=self._clock,
                key_set_uri=config.key_set_uri,
                trusted=[
                    key
                    for file in config.verification_key_files
                    for key in verification_keys(file.read_bytes())
                ],
            )
        self.metrics = Metrics(self.context)
        self.filters: list[Filter] = [self.metrics]
        """What each request passes through, from the outermost."""
        self._rbac = self.context.rbac
        self._rbac.allows_all = config.allows_all
        if config.authorizes_nodes:
            self._rbac.node_authorizer = NodeAuthorizer(self.context.cache, root=config.root).allows
        self._authenticator = Authenticator(
            self.context,
            static_tokens=config.static_tokens,
            issuer=config.issuers[0],
            accepts_anonymous=config.accepts_anonymous and not config.allows_all,
        )
        self._bulk = asyncio.Lock()
        self._impersonation = Impersonation(self._rbac)
        self._reviews = Reviews(self._authenticator, self._rbac, is_open=config.is_open)
        self._component_statuses = ComponentStatuses(
            self.context, config.endpoints, _store_tls(config)
        )
        self._documents = Documents(self.context)
        self._aggregation = Aggregation(self.context, config.aggregator)
        self._resource_metrics = ResourceMetrics(self.context)
        self._flow_control = FlowControl(
            self.context.cache,
            root=config.root,
            seats=config.requests_in_flight_max + config.changes_in_flight_max,
        )

    @asynccontextmanager
    async def running(self) -> AsyncIterator[None]:
        """Serve during the block, which begins when the cache is loaded and the port is open.

        Raises:
            ReleaseError: the cluster's release cannot be served as configured.
            Undecryptable: the key of a stored object is missing.
        """
        async with self._client, AsyncExitStack() as stack:
            self.release = await stored_release.settle(self.context.store, self.config)
            with release.serve(self.release):  # for the server's tasks, not for the caller's block
                await stack.enter_async_context(self._running())
            yield

    @asynccontextmanager
    async def _running(self) -> AsyncIterator[None]:
        self.context.resources.set_built_in(catalogue.served())
        encryption = self.context.store.encryption
        self._documents.warnings = self.config.all_warnings(self.release) + encryption.warnings
        for warning in self._documents.warnings:
            logger.warning("%s", warning)
        self.context.plugins = plugins(
            self.context,
            self._rbac,
            without=self.config.disabled_plugins,
            also=self.config.enabled_plugins,
            creates_accounts=self.config.creates_accounts,
            allows_privileged=self.config.allows_privileged,
            settings=self.config.admission,
        )
        async with asyncio.TaskGroup() as tasks:
            self.context.tasks = tasks
            background = [tasks.create_task(self.context.cache.run())]
            await self.context.cache.is_ready.wait()
            if not encryption.warnings:  # what a KMS has encrypted is no reason not to start
                for entry in self.context.cache.locked():
                    entry.check_key()  # raises, before anything is written with the wrong keys
            upkeep = Upkeep(self.context, self.config)
            await upkeep.prepare()
            custom = CustomResources(self.context)
            await custom.refresh()
            background.append(tasks.create_task(custom.run()))
            checks = EncryptionChecks(self.context.store, self.context.resources, self.config.root)
            checks.warn_of_unknown_resources()
            if self.config.reloads_encryption:
                background.append(tasks.create_task(encryption.keep_reloading(checks.after_reload)))
            if self.config.serves_resource_metrics:
                self._aggregation.offer(resource_metrics.resources())
            background += [
                tasks.create_task(self._aggregation.run()),
                tasks.create_task(
                    compactor.run(self.context.store, every_s=self.config.compact_every_s)
                ),
                tasks.create_task(ServiceRepair(self.context).run()),
            ]
            runner = web.ServerRunner(HttpServer(self.handle), shutdown_timeout=SHUTDOWN_S)
            await runner.setup()
            self.listener = Listener(runner, self.config.host, self.port, _ssl_context(self.config))
            await self.listener.open()
            self.port = self.listener.port
            await upkeep.advertise(self.port)
            keeping = tasks.create_task(upkeep.run())
            try:
                yield
            finally:
                keeping.cancel()
                await upkeep.withdraw()
                self.context.cache.end_watchers()  # otherwise cleanup would wait for open watches
                await runner.cleanup()
                for task in background:
                    task.cancel()

    async def handle(self, request: web.BaseRequest) -> web.StreamResponse:
        """Serve one request."""
        exchange = Exchange(request, read(request.method, request.rel_url.raw_path, request.query))
        with release.serve(self.release):
            try:
                check_path(exchange.info)
                self._check_cache(exchange.info)
                self._identify(exchange)
            except Exception as error:  # `_respond` reports it
                exchange.failure = error
            return await filtered(exchange, self.filters, self._handle)

    async def _handle(self, exchange: Exchange) -> web.StreamResponse:
        flow: dict[str, str] = {}
        response = await self._respond(exchange, flow)
        if not response.prepared:
            response.headers.update(flow)
        return response

    async def _respond(self, exchange: Exchange, flow: dict[str, str]) -> web.StreamResponse:
        """Serve the request until its deadline; add the flow control headers to `flow`."""
        request, info, effects = exchange.http, exchange.info, Effects()
        try:
            timeout_s = deadline.timeout_of(info, request.query, self.config.request_timeout_s)
            if wants_upgrade(request) and self._aggregation.service_for(info) is not None:
                timeout_s = None  # a console or the like, under a name that we cannot know
            serving = self._authorize(exchange, flow, timeout_s)
            with recording(effects):
                return await deadline.within(timeout_s, request, serving)
        except ApiError as error:
            return error_response(request, error)
        except RpcError as failure:
            return error_response(
                request, _store_error(info, failure, has_written=effects.has_written)
            )
        except Unreadable as error:
            logger.warning("%s", error)
            return error_response(request, internal(str(error)))
        except (ConnectionError, asyncio.CancelledError):
            raise
        except Exception:
            logger.exception("a request failed", extra={"path": info.path, "verb": info.verb})
            return error_response(request, internal("see the server's log"))

    async def _authorize(
        self, exchange: Exchange, flow: dict[str, str], timeout_s: float | None
    ) -> web.StreamResponse:
        """Queue, authorize and serve the request."""
        user, info = exchange.identified(), exchange.info
        async with self._flow_control.served(user, info, timeout_s=timeout_s) as headers:
            flow.update(headers)
            if not self.config.is_open:
                self._rbac.check(user, action_of(info))
            for request_filter in () if info.is_resource else self.filters:
                if (response := await request_filter.serve(exchange)) is not None:
                    return response
            async with offloading.scope(self._bulk):
                return await self._serve(exchange.http, info, user, flow)

    async def _serve(
        self, request: web.BaseRequest, info: RequestInfo, user: User, flow: Mapping[str, str]
    ) -> web.StreamResponse:
        served = self.context.resources
        if not info.is_resource:
            document = await self._documents.serve(request, info)
            return document or await self._serve_aggregated(request, info, user)
        place = info.group, info.version, info.resource
        resource = served.find(*place) or served.fallback(*place)
        if resource is None:
            if served.has_version(info.group, info.version):
                raise resource_not_found()
            return await self._serve_aggregated(request, info, user)
        check_route(request.method, info, resource)
        routed = ResourceRequest(
            http=request,
            info=info,
            resource=resource,
            context=self.context,
            user=user,
            headers=flow,
        )
        if self._reviews.serves(routed):
            return await self._reviews.serve(routed)
        if not resource.group and resource.plural == "bindings":
            return await subresources.bind(routed)
        try:
            response = await self._serve_resource(routed)
        except ApiError as error:
            if not (resource.deprecation or routed.warnings):
                raise
            response = error_response(request, error)
            add_warnings(response, routed.warnings)
        if resource.deprecation and not response.prepared:
            add_warnings(response, [resource.deprecation])
        return response

    def _serve_resource(self, routed: ResourceRequest) -> Awaitable[web.StreamResponse]:
        resource = routed.resource
        if not resource.group and resource.plural == "componentstatuses":
            return self._component_statuses.serve(routed)
        if resource.group == resource_metrics.GROUP and not resource.key_prefix:  # not a CRD's
            return self._resource_metrics.serve(routed)
        return _serve_subresource(routed) if routed.info.subresource else resources.serve(routed)

    async def _serve_aggregated(
        self, request: web.BaseRequest, info: RequestInfo, user: User
    ) -> web.StreamResponse:
        """Proxy the request to an aggregated API server, or return 404 if none serves it."""
        service = self._aggregation.service_for(info)
        if service is None:
            return not_found_response()
        return await self._aggregation.serve(request, user, service)

    def _check_cache(self, info: RequestInfo) -> None:
        """Raise Replaced while the cache has tokens and rights that a restore may have undone."""
        if self.context.cache.is_obsolete and info.path[1:].partition("/")[0] not in HEALTH_PATHS:
            raise Replaced

    def _identify(self, exchange: Exchange) -> None:
        """Authenticate the request and apply impersonation.

        Raises:
            ApiError: 400, 401, 403.
        """
        if self.config.is_open:
            exchange.user = exchange.authenticated = LOOPBACK_USER
        else:
            exchange.authenticated = self._authenticator.user(exchange.http)
            exchange.user = self._impersonation.user(
                exchange.authenticated, exchange.http.headers.items(), action_of(exchange.info)
            )


def _store_error(info: RequestInfo, failure: RpcError, *, has_written: bool) -> ApiError:
    """Translate a storage error into an API error.

    client-go repeats any request that gets Retry-After. So that is only for one that has had no
    effect, for a cause that passes by itself.
    """
    if is_too_large(failure):
        code = HTTPStatus.REQUEST_ENTITY_TOO_LARGE
        return ApiError(code, "RequestEntityTooLarge", f"object too large: {failure.message}")
    if isinstance(failure, TooManyRequests) and not has_written:
        return too_many_requests(failure.message)
    logger.warning("%s: the store failed: %s", info.path, failure)
    if has_written or isinstance(failure, OutcomeUnknown):
        message = f"{failure.message}; the request may have taken effect"
        return ApiError(HTTPStatus.INTERNAL_SERVER_ERROR, "", message)
    if not isinstance(failure, Unavailable):
        return ApiError(HTTPStatus.INTERNAL_SERVER_ERROR, "", failure.message)
    return ApiError(
        HTTPStatus.SERVICE_UNAVAILABLE,
        "ServiceUnavailable",
        f"the store is not available: {failure.message}",
        details={"retryAfterSeconds": 1},
    )


def _store_tls(config: Config) -> Tls | None:
    if config.store_ca is None and config.store_certificate is None:
        return None
    return Tls.from_files(
        ca=config.store_ca, certificate=config.store_certificate, key=config.store_key
    )


def _ssl_context(config: Config) -> ssl.SSLContext | None:
    if config.tls is None:
        return None
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.minimum_version = config.tls_version_min
    load_key_pair_files(context, config.tls.certificate, config.tls.key)
    if config.tls.client_ca is not None:
        trust(context, file=config.tls.client_ca)
        context.verify_mode = ssl.CERT_OPTIONAL
    return context


def _kubelet_tls(files: TlsFiles) -> ssl.SSLContext:
    context = client_context(file=files.client_ca)
    load_key_pair_files(context, files.certificate, files.key)
    return context
