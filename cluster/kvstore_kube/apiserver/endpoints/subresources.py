"""Handlers for the subresources that the API server serves itself, such as status and scale."""

from collections.abc import Callable, Mapping
from http import HTTPStatus

from aiohttp import web

from kvstore_kube.apiserver.admission.plugin import Operation
from kvstore_kube.apiserver.endpoints.answers import answer_object
from kvstore_kube.apiserver.endpoints.negotiation import APPLY_YAML
from kvstore_kube.apiserver.endpoints.objects_api import Asked, Handler, patched, read_patch
from kvstore_kube.apiserver.endpoints.routes import is_true
from kvstore_kube.apiserver.endpoints.wire_form import object_of
from kvstore_kube.apiserver.proxy.node_logs import logs
from kvstore_kube.apiserver.proxy.node_streams import attach, port_forward, run_command
from kvstore_kube.apiserver.proxy.proxying import proxy
from kvstore_kube.apiserver.registry import (
    binding,
    eviction,
    patching,
    rules,
    scaling,
    tokens,
    writing,
)
from kvstore_kube.apiserver.registry.call import Call
from kvstore_kube.apiserver.registry.reading import get
from kvstore_kube.kube_api.errors import bad_request, method_not_allowed, resource_not_found
from kvstore_kube.kube_api.objects import JsonObject, list_at, object_at, string_at
from kvstore_kube.kube_api.resource import Kind

BINDING = Kind("", "v1", "Binding")
EVICTION = Kind("policy", "v1", "Eviction")
SCALE = Kind("autoscaling", "v1", "Scale")
TOKEN_REQUEST = Kind("authentication.k8s.io", "v1", "TokenRequest")

_STREAMS = ("stdin", "stdout", "stderr", "tty")


async def serve(asked: Asked) -> web.StreamResponse:
    """Dispatch a subresource request to one of `handlers`, keyed by subresource and verb.

    Raises:
        ApiError: the request failed.
    """
    sub = asked.resource.subresource(asked.info.subresource)
    if sub is None:
        raise resource_not_found()
    handler = _HANDLERS.get((sub.name, asked.info.verb))
    if handler is None or asked.info.verb not in (*sub.verbs, "options"):
        raise method_not_allowed()
    return await handler(asked)


async def _get_object(asked: Asked) -> web.StreamResponse:
    call = asked.call()
    entry = await get(call, None)
    return await asked.answer(call, object_of(entry.value, entry.revision))


async def _update_status(asked: Asked) -> web.StreamResponse:
    call = asked.write_call()
    obj = await asked.replacement(call)

    async def make(_: JsonObject) -> JsonObject:
        return obj

    return await asked.answer(call, (await writing.update(call, make, is_status=True)).obj)


async def _patch_status(asked: Asked) -> web.StreamResponse:
    call = asked.write_call()
    return await asked.answer(call, (await patched(asked, call, is_status=True)).obj)


# --- subresources that update part of the spec: ephemeralcontainers, resize, finalize ---


def _with_part(live: JsonObject, sent: JsonObject, subresource: str) -> JsonObject:
    """Return the stored object with the subresource's fields and the preconditions of `sent`."""
    spec = object_at(live, "spec")
    spec = spec | _PARTS[subresource](spec, object_at(sent, "spec"))
    metadata = object_at(live, "metadata")
    if version := string_at(sent, "metadata", "resourceVersion"):
        metadata = metadata | {"resourceVersion": version}
    if uid := string_at(sent, "metadata", "uid"):
        metadata = metadata | {"uid": uid}
    return live | {"metadata": metadata, "spec": spec}


def _list(name: str) -> Callable[[JsonObject, JsonObject], JsonObject]:
    """Return a function that takes one list from the sent spec; a missing list is empty."""
    return lambda spec, sent: {name: list_at(sent, name)} if name in spec or name in sent else {}


def _sizes(spec: JsonObject, sent: JsonObject) -> JsonObject:
    """Return the stored containers with the resources that were sent."""
    resized: JsonObject = {}
    for name in ("containers", "initContainers"):
        sizes = {
            string_at(one, "name"): {k: one[k] for k in ("resources", "resizePolicy") if k in one}
            for one in list_at(sent, name)
        }
        if name in spec:
            resized[name] = [one | sizes.get(one["name"], {}) for one in spec[name]]
    return resized


_PARTS: Mapping[str, Callable[[JsonObject, JsonObject], JsonObject]] = {
    "finalize": _list("finalizers"),
    "ephemeralcontainers": _list("ephemeralContainers"),
    "resize": _sizes,
}
"""Functions that take the stored and the sent spec, and return the fields to replace."""


async def _update_part(asked: Asked) -> web.StreamResponse:
    call = asked.write_call()
    obj = await asked.replacement(call)

    async def make(live: JsonObject) -> JsonObject:
        return _with_part(live, obj, asked.info.subresource)

    return await asked.answer(call, (await writing.update(call, make)).obj)


async def _patch_part(asked: Asked) -> web.StreamResponse:
    call = asked.write_call()
    patch = await read_patch(asked, call)
    apply = patching.function(call, patch, patching.Target.of(call.resource))

    async def make(live: JsonObject) -> JsonObject:
        return _with_part(live, apply(live), asked.info.subresource)

    return await asked.answer(call, (await writing.update(call, make)).obj)


# --- scale ---


async def _get_scale(asked: Asked) -> web.StreamResponse:
    entry = await get(asked.call(), None)
    obj = object_of(entry.value, entry.revision)
    return answer_object(asked.http, scaling.scale_of(asked.resource, obj))


async def _update_scale(asked: Asked) -> web.StreamResponse:
    call = asked.write_call()
    scale = await asked.replacement(call, kind=SCALE)

    async def make(live: JsonObject) -> JsonObject:
        return scaling.scaled(call, live, scale)

    written = await writing.update(call, make)
    return answer_object(asked.http, scaling.scale_of(asked.resource, written.obj))


async def _patch_scale(asked: Asked) -> web.StreamResponse:
    call = asked.write_call()
    patch = await read_patch(asked, call, kind=SCALE.kind)
    if patch.media_type == APPLY_YAML:
        written = await _applied_scale(call, patch)
    else:
        apply = patching.function(call, patch, patching.Target.built_in(SCALE))

        async def make(live: JsonObject) -> JsonObject:
            return scaling.scaled(call, live, apply(scaling.scale_of(asked.resource, live)))

        written = await writing.update(call, make)
    return answer_object(asked.http, scaling.scale_of(asked.resource, written.obj))


async def _applied_scale(call: Call, patch: patching.Patch) -> writing.Written:
    apply = patching.application(call, patch, patching.Target.built_in(SCALE))

    async def make(live: JsonObject) -> JsonObject:
        return scaling.applied(call, live, apply)

    return await writing.update(call, make, owns=rules.owned_already)


# --- actions ---


async def _admitted(call: Call, wanted: JsonObject) -> JsonObject:
    """Run admission on a Binding, Eviction or TokenRequest, and return the mutated object.

    Raises:
        ApiError: admission rejected it.
    """
    attributes = call.attributes(Operation.CREATE, wanted)
    await call.context.admit(attributes)
    return attributes.obj or wanted


def _connected(connect: Handler) -> Handler:
    """Return a handler that runs admission before it connects."""

    async def handle(asked: Asked) -> web.StreamResponse:
        await admit_connection(asked)
        return await connect(asked)

    return handle


async def bind(asked: Asked) -> web.StreamResponse:
    """Assign a pod to a node: `pods/NAME/binding`, or `bindings` with the name in the body."""
    call = asked.write_call()
    wanted = await asked.object(call, kind=BINDING)
    name = string_at(wanted, "metadata", "name")
    if call.name and name not in ("", call.name):
        raise bad_request("name in URL does not match name in Binding object")
    call.name = call.name or name
    await binding.bind(call, call.name, await _admitted(call, wanted))
    status = {"kind": "Status", "apiVersion": "v1", "metadata": {}, "status": "Success"}
    created = int(HTTPStatus.CREATED)
    return answer_object(asked.http, status | {"code": created}, code=created)


async def _evict(asked: Asked) -> web.StreamResponse:
    call = asked.write_call()
    wanted = await asked.object(call, kind=EVICTION)
    if string_at(wanted, "metadata", "name") != call.name:
        raise bad_request("name in URL does not match name in Eviction object")
    await eviction.evict(call, await _admitted(call, wanted))
    status = {"kind": "Status", "apiVersion": "v1", "metadata": {}, "status": "Success"}
    created = int(HTTPStatus.CREATED)
    return answer_object(asked.http, status | {"code": created}, code=created)


async def _create_token(asked: Asked) -> web.StreamResponse:
    call = asked.write_call()
    wanted = await asked.object(call, kind=TOKEN_REQUEST)
    made = await tokens.create(call, await _admitted(call, wanted))
    return answer_object(asked.http, made, code=HTTPStatus.CREATED, warnings=call.warnings)


_HANDLERS: Mapping[tuple[str, str], Handler] = {
    ("log", "get"): logs,
    **{("exec", verb): _connected(run_command) for verb in ("create", "get")},
    **{("attach", verb): _connected(attach) for verb in ("create", "get")},
    **{("portforward", verb): _connected(port_forward) for verb in ("create", "get")},
    **{
        ("proxy", verb): _connected(proxy)
        for verb in ("create", "delete", "get", "options", "patch", "update")
    },
    ("status", "get"): _get_object,
    ("status", "update"): _update_status,
    ("status", "patch"): _patch_status,
    ("approval", "get"): _get_object,
    ("approval", "update"): _update_status,
    ("approval", "patch"): _patch_status,
    ("finalize", "update"): _update_part,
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


async def admit_connection(asked: Asked) -> None:
    """Run CONNECT admission for an exec, attach, port-forward or proxy request.

    Webhooks and policies see the request's options as an object, such as PodExecOptions.

    Raises:
        ApiError: admission rejected the request.
    """
    part = asked.resource.subresource(asked.info.subresource)
    assert part is not None, "it is served"
    head = {"kind": part.kind.kind, "apiVersion": part.kind.api_version}
    call = asked.call()
    await asked.context.admit(call.attributes(Operation.CONNECT, head | _connection_options(asked)))


def _connection_options(asked: Asked) -> JsonObject:
    query = asked.http.query
    match asked.info.subresource:
        case "proxy":
            path = "/".join(("", *asked.info.rest))
            is_folder = asked.http.path.endswith("/") and not path.endswith("/")
            return {"path": f"{path}/" if is_folder else path}
        case "portforward":
            ports = ",".join(query.getall("ports", [])).split(",")
            return {"ports": [int(port) for port in ports if port.isascii() and port.isdecimal()]}
        case _:
            options: JsonObject = {name: True for name in _STREAMS if is_true(query.get(name, ""))}
            if container := query.get("container", ""):
                options["container"] = container
            if command := query.getall("command", []):
                options["command"] = command
            return options
