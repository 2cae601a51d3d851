"""HTTP handlers for the verbs on resources: get, list, watch, create, update, patch, delete."""

from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass, field
from http import HTTPStatus

from aiohttp import web

from kvstore_kube.apiserver import exchange
from kvstore_kube.apiserver.context import ServerContext
from kvstore_kube.apiserver.endpoints import watching
from kvstore_kube.apiserver.endpoints.event_stream import EventStream
from kvstore_kube.apiserver.endpoints.lists import list_response
from kvstore_kube.apiserver.endpoints.presenter import Presenter
from kvstore_kube.apiserver.endpoints.responses import json_response, object_response
from kvstore_kube.apiserver.endpoints.web_sockets import NoTransport, is_web_socket, send_events
from kvstore_kube.apiserver.registry import deleting, patching, reading, rules, versions, writing
from kvstore_kube.apiserver.registry.call import RegistryCall
from kvstore_kube.apiserver.registry.field_managers import with_conversions
from kvstore_kube.apiserver.registry.reading import ListMeta
from kvstore_kube.apiserver.registry.selecting import Selection, selection
from kvstore_kube.apiserver.registry.strategies import returns_deleted_object
from kvstore_kube.apiserver.request import bodies, options
from kvstore_kube.apiserver.request.info import RequestInfo
from kvstore_kube.apiserver.request.negotiation import APPLY_YAML, Form, content_type, form_of
from kvstore_kube.apiserver.request.offloading import computed
from kvstore_kube.apiserver.request.options import (
    DeleteOptions,
    WriteOptions,
    delete_options,
    list_options,
    write_options,
)
from kvstore_kube.apiserver.request.user import User
from kvstore_kube.kube_api import release
from kvstore_kube.kube_api.crd import CustomResource
from kvstore_kube.kube_api.decoding import Reading
from kvstore_kube.kube_api.errors import (
    ApiError,
    Undecodable,
    bad_request,
    definition_terminating,
    invalid_options,
    method_not_allowed,
    success,
)
from kvstore_kube.kube_api.objects import JsonObject, string_at
from kvstore_kube.kube_api.resource import Kind, Resource

DELETE_OPTIONS = Kind("", "v1", "DeleteOptions")
_OPTIONS_KINDS = {"create": "CreateOptions", "update": "UpdateOptions", "patch": "PatchOptions"}


@dataclass(frozen=True, slots=True, kw_only=True)
class ResourceRequest:
    """An authorized HTTP request for a served resource.

    Handlers decode it into a `RegistryCall`, which knows nothing of HTTP.
    """

    http: web.BaseRequest
    info: RequestInfo
    resource: Resource
    context: ServerContext
    user: User
    headers: Mapping[str, str] = field(default_factory=dict)
    """Headers to add to the response, including error responses."""
    warnings: list[str] = field(default_factory=list)
    """The warnings of the request's calls, which an error response carries too."""

    @property
    def form(self) -> Form:
        """The negotiated form of the response.

        Raises:
            ApiError: 406.
        """
        return form_of(self.http.headers.get("Accept", ""))

    def call(self, write: WriteOptions | None = None) -> RegistryCall:
        """Return the registry call for this request."""
        manager = write.field_manager if write else ""
        return RegistryCall(
            context=self.context,
            resource=self.resource,
            user=self.user,
            namespace=self.info.namespace if self.resource.is_namespaced else "",
            name=self.info.name,
            subresource=self.info.subresource,
            options=write or WriteOptions(),
            manager=manager
            or options.manager_of(self.http.headers.get("User-Agent", ""))
            or "unknown",
            is_patch=self.info.verb == "patch",
            warnings=self.warnings,
        )

    def write_call(self) -> RegistryCall:
        """Return the registry call for a create, update or patch, with the query's options.

        Raises:
            ApiError: 422.
        """
        query = self.http.query
        kind = _OPTIONS_KINDS[self.info.verb]
        return self.call(write_options(kind, query, query.getall("dryRun", [])))

    def presenter(self, form: Form) -> Presenter:
        """Return a presenter that renders this resource's objects in `form`."""
        return Presenter(
            resource=self.resource,
            form=form,
            include_object=self.http.query.get("includeObject", "") or "Metadata",
            clock=self.context.clock,
        )

    async def body(self) -> bytes:
        """Return the request's body.

        Raises:
            ApiError: 413.
        """
        return await read_body(self.http)

    async def measured_body(self, call: RegistryCall) -> tuple[bytes, str]:
        """Return the body and its media type, and tell `call` its size.

        Raises:
            ApiError: 413.
        """
        body, media_type = (
            await self.body(),
            content_type(self.http.headers.get("Content-Type", "")),
        )
        call.size_bytes = await bodies.weigh(body, media_type)
        return body, media_type

    async def object(self, call: RegistryCall, *, kind: Kind | None = None) -> JsonObject:
        """Decode the body as an object of `kind`, by default the resource's kind.

        Raises:
            ApiError: 400, 413, 415.
        """
        expected = kind or self.resource.gvk
        body, media_type = await self.measured_body(call)
        own = rules.shape(self.resource, Reading(call.empties))

        def decode() -> JsonObject:
            parsed = bodies.parse(body, media_type, expected)
            if self.resource.is_custom and kind is None:
                bodies.check_custom_type(parsed.value, expected)
            return bodies.typed(
                parsed,
                expected,
                shape=rules.shape_of(expected) if kind else own,
                field_validation=call.options.field_validation,
                warnings=call.warnings,
            )

        return await call.computed(decode)

    async def replacement(self, call: RegistryCall, *, kind: Kind | None = None) -> JsonObject:
        """Decode the body of an update, and check that it names the object in the URL.

        Raises:
            ApiError: 400, 413, 415.
        """
        obj = await self.object(call, kind=kind)
        call.check_identity(obj)
        return obj

    async def respond(
        self, call: RegistryCall, obj: JsonObject, *, code: int = HTTPStatus.OK
    ) -> web.Response:
        """Return a response with a stored object, converted to the requested version."""
        form = self.form
        shown = self.presenter(form).shown(await versions.served(call, obj))
        return object_response(self.http, shown, code=code, form=form, warnings=call.warnings)


async def read_body(request: web.BaseRequest) -> bytes:
    """Return the body of a request.

    Raises:
        ApiError: 413.
    """
    try:
        return await request.read()
    except web.HTTPRequestEntityTooLarge:
        raise bodies.too_large(bodies.BODY_BYTES_MAX) from None


async def serve(request: ResourceRequest) -> web.StreamResponse:
    """Serve a request for a resource, as opposed to a subresource.

    Raises:
        ApiError: the request failed.
    """
    verb = request.info.verb
    handler = _HANDLERS.get(verb)
    if handler is None or verb not in request.resource.verbs:
        raise method_not_allowed()
    return await handler(request)


async def _get(request: ResourceRequest) -> web.StreamResponse:
    form = request.form
    version = request.http.query.get("resourceVersion", "")
    entry = await reading.get(request.call(), options.revision_of(version) if version else None)
    return json_response(request.http, request.presenter(form).object_bytes(entry), form=form)


async def _list(request: ResourceRequest) -> web.StreamResponse:
    form = request.form
    wanted = list_options(request.http.query, is_watch=False)
    call, chosen = _selected(request, wanted)
    listed = await reading.list_objects(call, wanted, chosen)
    return await list_response(request.http, request.presenter(form), listed.entries, listed.meta)


def _selected(
    request: ResourceRequest, wanted: options.ListOptions
) -> tuple[RegistryCall, Selection]:
    """Return the selection, and a call for only the one namespace that it may allow."""
    chosen = selection(request.resource, wanted.label_selector, wanted.field_selector)
    call = request.call()
    if call.resource.is_namespaced and not call.namespace and chosen.namespace:
        call.namespace = chosen.namespace
    return call, chosen


async def _watch(request: ResourceRequest) -> web.StreamResponse:
    form = request.form
    wanted = list_options(request.http.query, is_watch=True)
    call, chosen = _selected(request, wanted)
    if request.info.name:
        chosen = selection(
            request.resource, wanted.label_selector, f"metadata.name={request.info.name}"
        )
    relay = served.relay if (served := exchange.current()) else None
    if is_web_socket(request.http):
        watch = watching.Watch(call, wanted, chosen, request.presenter(form), NoTransport())
        await watch.begin()
        try:
            return await send_events(request.http, (relay or aiter)(watch.lines()))
        finally:
            watch.end()
    stream = EventStream(request.http, request.headers, warning=request.resource.deprecation)
    direct = NoTransport() if relay else stream
    watch = watching.Watch(call, wanted, chosen, request.presenter(form), direct)
    await watch.begin()
    try:
        await stream.begin()
        async for chunk in (relay or aiter)(watch.lines()):
            await stream.write(chunk)
        return await stream.end()
    except ConnectionError:
        return stream.response  # the client disconnected
    finally:
        watch.end()


async def _create(request: ResourceRequest) -> web.StreamResponse:
    if request.info.name:
        raise method_not_allowed()
    if isinstance(request.resource, CustomResource) and request.resource.is_terminating:
        raise definition_terminating()
    call = request.write_call()
    obj = await request.object(call)
    written = await writing.create(call, obj)
    return await request.respond(call, written.obj, code=HTTPStatus.CREATED)


async def _update(request: ResourceRequest) -> web.StreamResponse:
    call = request.write_call()
    obj = await request.replacement(call)

    async def make(_: JsonObject) -> JsonObject:
        return obj

    written = await writing.update(call, make, may_create=request.resource.creates_on_update)
    return await request.respond(
        call, written.obj, code=HTTPStatus.CREATED if written.is_created else HTTPStatus.OK
    )


async def _patch(request: ResourceRequest) -> web.StreamResponse:
    call = request.write_call()
    written = await patched(request, call, is_status=False)
    return await request.respond(
        call, written.obj, code=HTTPStatus.CREATED if written.is_created else HTTPStatus.OK
    )


async def read_patch(
    request: ResourceRequest, call: RegistryCall, *, kind: str = ""
) -> patching.Patch:
    """Return the patch in the body.

    Raises:
        ApiError: 400, 413, 415.
    """
    body, media_type = await request.measured_body(call)
    kind, is_custom = kind or call.resource.kind, call.resource.is_custom
    return await call.computed(
        lambda: patching.read(body, media_type, kind=kind, is_custom=is_custom)
    )


async def patched(
    request: ResourceRequest, call: RegistryCall, *, is_status: bool
) -> writing.Written:
    """Apply the patch in the body to the object or its status.

    Raises:
        ApiError: the patch is malformed, does not apply, or produces an invalid object.
    """
    patch = await read_patch(request, call)
    if patch.media_type == APPLY_YAML:
        return await _applied(call, patch, is_status=is_status)
    apply = patching.patcher(call, patch, patching.Target.of(call.resource, patch.reading(call)))

    async def make(live: JsonObject) -> JsonObject:
        return await call.computed(lambda: apply(live))

    return await writing.update(call, make, is_status=is_status)


async def _applied(
    call: RegistryCall, patch: patching.Patch, *, is_status: bool
) -> writing.Written:
    target = patching.Target.of(call.resource, patch.reading(call))
    make = patching.applier(call, patch, target)

    async def change(live: JsonObject) -> JsonObject:
        return await with_conversions(call, lambda convert: make(live or None, convert))

    return await writing.update(
        call, change, may_create=not is_status, owns=rules.owned_already, is_status=is_status
    )


async def _delete(request: ResourceRequest) -> web.StreamResponse:
    wanted = await deletion(request)
    call = request.call(WriteOptions(is_dry_run=wanted.is_dry_run))
    obj, is_gone = await deleting.delete(call, wanted)
    if is_gone and not returns_deleted_object(request.resource):
        group, plural = request.resource.group, request.resource.plural
        status = success(call.name, group, plural, obj["metadata"]["uid"])
        return object_response(
            request.http, status, form=_status_form(request.form), warnings=call.warnings
        )
    return await request.respond(call, obj)


def _status_form(form: Form) -> Form:
    return Form(is_yaml=form.is_yaml)


async def deletion(request: ResourceRequest) -> DeleteOptions:
    """Return the options of a delete, from its query and body.

    Raises:
        ApiError: 400, 422, 500.
    """
    body = await request.body()
    value: JsonObject = {}
    if body.strip():
        media_type = content_type(request.http.headers.get("Content-Type", ""))
        size_bytes = await bodies.weigh(body, media_type)
        parsed = await computed(size_bytes, lambda: bodies.parse(body, media_type, DELETE_OPTIONS))
        value = parsed.value and _decoded_options(parsed.value)
    query = request.http.query
    return delete_options(query, query.getall("dryRun", []), value)


def _decoded_options(value: JsonObject) -> JsonObject:
    """Decode DeleteOptions, which may have any API group."""
    api_version, kind = string_at(value, "apiVersion"), string_at(value, "kind")
    if api_version.count("/") > 1:
        why = f"unexpected GroupVersion string: {api_version}"
    elif kind not in ("", DELETE_OPTIONS.kind):
        why = f'no kind "{kind}" is registered for version "{api_version}"'
    else:
        try:
            return rules.shape_of(DELETE_OPTIONS)(value)[0]
        except Undecodable as error:
            why = error.why
    raise bad_request(why) if release.since(35) else ApiError(500, "", why)


async def _delete_collection(request: ResourceRequest) -> web.StreamResponse:
    form = request.form
    wanted = await deletion(request)
    if wanted.is_unsafe:
        why = "is not allowed with DELETECOLLECTION, try again after removing the option"
        raise invalid_options("DeleteOptions", [options.unsafe_error(why)])
    listing = list_options(request.http.query, is_watch=False)
    chosen = selection(request.resource, listing.label_selector, listing.field_selector)
    call = request.call(WriteOptions(is_dry_run=wanted.is_dry_run))
    entries, revision = await deleting.delete_collection(call, wanted, listing, chosen)
    meta = ListMeta(revision=revision)
    return await list_response(request.http, request.presenter(form), entries, meta)


Handler = Callable[[ResourceRequest], Awaitable[web.StreamResponse]]
_HANDLERS: Mapping[str, Handler] = {
    "get": _get,
    "list": _list,
    "watch": _watch,
    "create": _create,
    "update": _update,
    "patch": _patch,
    "delete": _delete,
    "deletecollection": _delete_collection,
}
