"""Handlers for the proxied subresources: log, exec, attach, portforward and proxy."""

from aiohttp import web

from kvstore_kube.apiserver.admission_interface import Operation
from kvstore_kube.apiserver.endpoints.resources import Handler, ResourceRequest
from kvstore_kube.apiserver.endpoints.subresources import Handlers
from kvstore_kube.apiserver.proxy.node_logs import logs
from kvstore_kube.apiserver.proxy.node_streams import attach, port_forward, run_command
from kvstore_kube.apiserver.proxy.proxying import proxy
from kvstore_kube.apiserver.request.info import is_true
from kvstore_kube.kube_api.objects import JsonObject

_STREAMS = ("stdin", "stdout", "stderr", "tty")


def _with_admission(connect: Handler) -> Handler:
    """Return a handler that runs admission before it connects."""

    async def handle(request: ResourceRequest) -> web.StreamResponse:
        await _admit_connection(request)
        return await connect(request)

    return handle


HANDLERS: Handlers = {
    ("log", "get"): logs,
    **{("exec", verb): _with_admission(run_command) for verb in ("create", "get")},
    **{("attach", verb): _with_admission(attach) for verb in ("create", "get")},
    **{("portforward", verb): _with_admission(port_forward) for verb in ("create", "get")},
    **{
        ("proxy", verb): _with_admission(proxy)
        for verb in ("create", "delete", "get", "options", "patch", "update")
    },
}


async def _admit_connection(request: ResourceRequest) -> None:
    """Run CONNECT admission for an exec, attach, port-forward or proxy request.

    Webhooks and policies see the request's options as an object, such as PodExecOptions.

    Raises:
        ApiError: admission rejected the request.
    """
    part = request.resource.subresource(request.info.subresource)
    assert part is not None, "it is served"
    head = {"kind": part.kind.kind, "apiVersion": part.kind.api_version}
    call = request.call()
    await request.context.admit(
        call.attributes(Operation.CONNECT, head | _connection_options(request))
    )


def _connection_options(request: ResourceRequest) -> JsonObject:
    query = request.http.query
    match request.info.subresource:
        case "proxy":
            path = "/".join(("", *request.info.rest))
            is_folder = request.http.path.endswith("/") and not path.endswith("/")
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
