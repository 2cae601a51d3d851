"""Handlers for the subresources that the API server serves itself, such as status and scale."""

from collections.abc import Callable, Mapping
from functools import partial
from http import HTTPStatus

from aiohttp import web

from kvstore_kube.apiserver.admission_interface import Operation
from kvstore_kube.apiserver.endpoints.resources import Handler, ResourceRequest, patched, read_patch
from kvstore_kube.apiserver.endpoints.responses import object_response
from kvstore_kube.apiserver.registry import (
    binding,
    eviction,
    patching,
    rules,
    scaling,
    tokens,
    writing,
)
from kvstore_kube.apiserver.registry.call import RegistryCall
from kvstore_kube.apiserver.registry.reading import get
from kvstore_kube.apiserver.request.negotiation import APPLY_YAML
from kvstore_kube.apiserver.storage.codec import object_of
from kvstore_kube.kube_api import release
from kvstore_kube.kube_api.accessors import name_of, uid_of
from kvstore_kube.kube_api.apply import updated
from kvstore_kube.kube_api.apply.managers import UPDATE
from kvstore_kube.kube_api.catalogue import SCALE
from kvstore_kube.kube_api.errors import bad_request, method_not_allowed, resource_not_found
from kvstore_kube.kube_api.metadata import SERVER_FIELDS
from kvstore_kube.kube_api.objects import (
    JsonObject,
    list_at,
    object_at,
    string_at,
    with_member,
    without_member,
)
from kvstore_kube.kube_api.resource import Kind

BINDING = Kind("", "v1", "Binding")
EVICTION = Kind("policy", "v1", "Eviction")
TOKEN_REQUEST = Kind("authentication.k8s.io", "v1", "TokenRequest")


Handlers = Mapping[tuple[str, str], Handler]


async def serve(request: ResourceRequest, handlers: Handlers) -> web.StreamResponse:
    """Dispatch a subresource request to one of `handlers`, keyed by subresource and verb.

    Raises:
        ApiError: the request failed.
    """
    sub = request.resource.subresource(request.info.subresource)
    if sub is None:
        raise resource_not_found()
    handler = handlers.get((sub.name, request.info.verb))
    if handler is None or request.info.verb not in (*sub.verbs, "options"):
        raise method_not_allowed()
    return await handler(request)


async def _get_object(request: ResourceRequest) -> web.StreamResponse:
    call = request.call()
    entry = await get(call, None)
    return await request.respond(call, object_of(entry.value, entry.revision))


async def _update_status(request: ResourceRequest) -> web.StreamResponse:
    call = request.write_call()
    obj = await request.replacement(call)

    async def make(_: JsonObject) -> JsonObject:
        return obj

    return await request.respond(call, (await writing.update(call, make, is_status=True)).obj)


async def _patch_status(request: ResourceRequest) -> web.StreamResponse:
    call = request.write_call()
    return await request.respond(call, (await patched(request, call, is_status=True)).obj)


# --- subresources that update part of the spec: ephemeralcontainers, resize, finalize ---


def _with_part(live: JsonObject, sent: JsonObject, subresource: str) -> JsonObject:
    """Return the stored object with the subresource's fields and the preconditions of `sent`."""
    spec = object_at(live, "spec")
    spec = spec | _PARTS[subresource](spec, object_at(sent, "spec"))
    spec = {name: value for name, value in spec.items() if value is not None}
    metadata = object_at(live, "metadata")
    if version := string_at(sent, "metadata", "resourceVersion"):
        metadata = metadata | {"resourceVersion": version}
    if uid := uid_of(sent):
        metadata = metadata | {"uid": uid}
    return live | {"metadata": metadata, "spec": spec}


def _sizes(spec: JsonObject, sent: JsonObject) -> JsonObject:
    """Return the stored containers with the resources that were sent, and the pod's own sizes."""
    resized = {
        name: sent.get(name)
        for name, gate in (
            ("resources", "InPlacePodLevelResourcesVerticalScaling"),
            ("volumes", "InPlacePodVerticalScalingMemoryBackedVolumes"),
        )
        if release.enabled(gate)
    }
    for name in ("containers", "initContainers"):
        stored, given = list_at(spec, name), list_at(sent, name)
        if [container.get("name") for container in stored] != [
            container.get("name") for container in given
        ]:
            resized[name] = sent.get(name)  # for validation to refuse
        elif stored:
            resized[name] = [
                {k: v for k, v in old.items() if k not in _SIZES}
                | {k: new[k] for k in _SIZES if k in new}
                for old, new in zip(stored, given, strict=True)
            ]
    return resized


_MANAGED = ("metadata", "managedFields")
_SIZES = ("resources", "resizePolicy")
_PARTS: Mapping[str, Callable[[JsonObject, JsonObject], JsonObject]] = {
    "ephemeralcontainers": lambda _, sent: {"ephemeralContainers": sent.get("ephemeralContainers")},
    "resize": _sizes,
}
"""Functions that take the stored and the sent spec, and return the fields to replace."""


async def _finalize(request: ResourceRequest) -> web.StreamResponse:
    call = request.write_call()
    obj = await request.replacement(call)

    async def make(_: JsonObject) -> JsonObject:
        return obj

    return await request.respond(call, (await writing.update(call, make)).obj)


async def _update_part(request: ResourceRequest) -> web.StreamResponse:
    call = request.write_call()
    obj = await request.replacement(call)
    return await _write_part(request, call, lambda live: _owned(call, obj, live))


async def _patch_part(request: ResourceRequest) -> web.StreamResponse:
    call = request.write_call()
    patch = await read_patch(request, call)
    target = patching.Target.of(call.resource, patch.reading(call))
    if patch.media_type == APPLY_YAML:
        merge = patching.applier(call, patch, target)
        return await _write_part(request, call, lambda live: merge(live, None))
    apply = patching.patcher(call, patch, target)
    return await _write_part(request, call, lambda live: _owned(call, apply(live), live))


def _owned(call: RegistryCall, sent: JsonObject, live: JsonObject) -> JsonObject:
    return rules.owned_by_update(call, rules.defaulted(call.resource, sent), live)


async def _write_part(
    request: ResourceRequest, call: RegistryCall, whole_of: patching.PatchFunction
) -> web.StreamResponse:
    """Store the subresource's part of a changed pod, with the managedFields of the whole.

    As in Kubernetes, the manager thus also owns the changes that the subresource ignores.
    """

    async def make(live: JsonObject) -> JsonObject:
        whole = await call.computed(lambda: whole_of(live))
        part = without_member(_with_part(live, whole, call.subresource), _MANAGED)
        managed = list_at(whole, *_MANAGED)
        return with_member(part, _MANAGED, managed) if managed else part

    written = await writing.update(call, make, owns=rules.owned_already)
    return await request.respond(call, written.obj)


# --- scale ---


async def _get_scale(request: ResourceRequest) -> web.StreamResponse:
    entry = await get(request.call(), None)
    obj = object_of(entry.value, entry.revision)
    return object_response(request.http, scaling.scale_of(request.resource, obj))


async def _update_scale(request: ResourceRequest) -> web.StreamResponse:
    call = request.write_call()
    scale = await request.replacement(call, kind=SCALE)

    async def make(live: JsonObject) -> JsonObject:
        return scaling.scaled(call, live, scale)

    written = await writing.update(call, make)
    return object_response(request.http, scaling.scale_of(request.resource, written.obj))


async def _patch_scale(request: ResourceRequest) -> web.StreamResponse:
    call = request.write_call()
    patch = await read_patch(request, call, kind=SCALE.kind)
    if patch.media_type == APPLY_YAML:
        written = await _applied_scale(call, patch)
    else:
        apply = patching.patcher(call, patch, patching.Target.built_in(SCALE))

        async def make(live: JsonObject) -> JsonObject:
            return scaling.scaled(call, live, apply(scaling.scale_of(request.resource, live)))

        written = await writing.update(call, make)
    return object_response(request.http, scaling.scale_of(request.resource, written.obj))


async def _applied_scale(call: RegistryCall, patch: patching.Patch) -> writing.Written:
    apply = patching.applier(call, patch, patching.Target.built_in(SCALE))

    async def make(live: JsonObject) -> JsonObject:
        return scaling.applied(call, live, apply)

    return await writing.update(call, make, owns=rules.owned_already)


# --- actions ---


async def _admitted(call: RegistryCall, wanted: JsonObject) -> JsonObject:
    """Run admission on a Binding, Eviction or TokenRequest, and return the mutated object.

    Raises:
        ApiError: admission rejected it.
    """
    attributes = call.attributes(Operation.CREATE, wanted)
    await call.context.admit(attributes)
    return attributes.obj or wanted


async def bind(request: ResourceRequest) -> web.StreamResponse:
    """Assign a pod to a node: `pods/NAME/binding`, or `bindings` with the name in the body."""
    if request.info.verb != "create":
        raise method_not_allowed()
    call = request.write_call()
    wanted = await request.object(call, kind=BINDING)
    call.check_namespace(wanted)
    name = name_of(wanted)
    if call.name and name != call.name:
        raise bad_request("name in URL does not match name in Binding object")
    call.name = call.name or name
    await binding.bind(call, call.name, await _admitted(call, wanted))
    return _created(request)


async def _evict(request: ResourceRequest) -> web.StreamResponse:
    call = request.write_call()
    wanted = await request.object(call, kind=EVICTION)
    call.check_namespace(wanted)
    if name_of(wanted) != call.name:
        raise bad_request("name in URL does not match name in Eviction object")
    await eviction.evict(call, await _admitted(call, wanted))
    return _created(request)


def _created(request: ResourceRequest) -> web.StreamResponse:
    status = {"kind": "Status", "apiVersion": "v1", "metadata": {}, "status": "Success"}
    created = int(HTTPStatus.CREATED)
    return object_response(request.http, status | {"code": created}, code=created)


async def _create_token(request: ResourceRequest) -> web.StreamResponse:
    call = request.write_call()
    wanted = await request.object(call, kind=TOKEN_REQUEST)
    call.check_namespace(wanted)
    writing.drop_repeated_owners(call, wanted, is_admitted=False)
    for name in () if release.since(34) else SERVER_FIELDS:
        object_at(wanted, "metadata").pop(name, None)
    spec = {"expirationSeconds": tokens.LIFETIME_S_DEFAULT} | object_at(wanted, "spec")
    writer = rules.writer(call, UPDATE, TOKEN_REQUEST, None)
    schema = patching.Target.built_in(TOKEN_REQUEST).schema
    wanted = await call.computed(partial(updated, wanted | {"spec": spec}, None, schema, writer))
    result = await tokens.create(call, await _admitted(call, wanted))
    return object_response(request.http, result, code=HTTPStatus.CREATED, warnings=call.warnings)


HANDLERS: Handlers = {
    ("status", "get"): _get_object,
    ("status", "update"): _update_status,
    ("status", "patch"): _patch_status,
    ("approval", "get"): _get_object,
    ("approval", "update"): _update_status,
    ("approval", "patch"): _patch_status,
    ("finalize", "update"): _finalize,
    ("ephemeralcontainers", "get"): _get_object,
    ("ephemeralcontainers", "update"): _update_part,
    ("ephemeralcontainers", "patch"): _patch_part,
    ("resize", "get"): _get_object,
    ("resize", "update"): _update_part,
    ("resize", "patch"): _patch_part,
    ("scale", "get"): _get_scale,
    ("scale", "update"): _update_scale,
    ("scale", "patch"): _patch_scale,
    ("binding", "create"): bind,
    ("eviction", "create"): _evict,
    ("token", "create"): _create_token,
}
