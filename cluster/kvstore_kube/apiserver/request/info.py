"""Parses a method and path into verb, resource, namespace, name and subresource.

Authorization and dispatch use the same result, so that they cannot disagree.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from urllib.parse import unquote

from kvstore_kube.kube_api.errors import (
    ApiError,
    bad_request,
    method_not_allowed,
    resource_not_found,
)
from kvstore_kube.kube_api.field_selectors import METADATA_NAME, parse_field_selector
from kvstore_kube.kube_api.resource import Resource

NODE_NAME = "spec.nodeName"
_VERBS = {"POST": "create", "PUT": "update", "PATCH": "patch", "DELETE": "delete"}
_PATH_VERBS = frozenset({"proxy", "watch"})
"""Prefixes of a path that are the verb to authorize, whatever the method."""
_NAMESPACE_SUBRESOURCES = frozenset({"status", "finalize"})
_COLLECTION_VERBS = {"get": "list", "delete": "deletecollection"}


@dataclass(frozen=True, slots=True, kw_only=True)
class RequestInfo:
    """A parsed request path. A non-resource request has only `path`, and its method as `verb`."""

    verb: str
    path: str
    group: str = ""
    version: str = ""
    resource: str = ""
    subresource: str = ""
    namespace: str = ""
    is_in_namespace: bool = False
    """Whether the resource follows `namespaces/NAME/`; false for a namespace's own path."""
    name: str = ""
    selected_name: str = ""
    """The only name that the field selector of a list or watch allows."""
    selected_node: str = ""
    """The only `spec.nodeName` that the field selector of a request for a collection allows."""
    rest: tuple[str, ...] = ()
    """The path after the subresource, for proxied requests."""

    @property
    def is_resource(self) -> bool:
        """Whether this is a resource request."""
        return bool(self.resource)


def read(method: str, raw_path: str, query: Mapping[str, str]) -> RequestInfo:
    """Parse a request's method, path and query."""
    segments = [unquote(segment) for segment in raw_path.split("/") if segment]
    if segments[:1] == ["api"] and len(segments) > 2:  # noqa: PLR2004  /api/v1/RESOURCE
        group, version, rest = "", segments[1], segments[2:]
    elif segments[:1] == ["apis"] and len(segments) > 3:  # noqa: PLR2004  /apis/GROUP/VERSION/RESOURCE
        group, version, rest = segments[1], segments[2], segments[3:]
    else:
        return RequestInfo(verb=method.lower(), path=unquote(raw_path))
    path_verb = rest.pop(0) if rest[0] in _PATH_VERBS and len(rest) > 1 else ""
    if len(rest) == 2 and raw_path.endswith(f"/namespaces//{rest[1]}"):  # noqa: PLR2004
        rest.insert(1, "")  # all namespaces
    length = len(rest)
    namespace, rest = _namespace_and_rest(rest)
    resource, name, subresource, *more = [*rest, "", "", ""]
    verb = path_verb or _verb(method, query, has_name=bool(name))
    fields = query.get("fieldSelector", "")
    return RequestInfo(
        verb=verb,
        path=unquote(raw_path),
        group=group,
        version=version,
        resource=resource,
        subresource=subresource,
        namespace=namespace,
        is_in_namespace=len(rest) < length,
        name=name,
        selected_name=selected(fields, METADATA_NAME) if verb in {"list", "watch"} else "",
        selected_node="" if name else selected(fields, NODE_NAME),
        rest=tuple(more[:-3] if len(rest) > 3 else ()),  # noqa: PLR2004
    )


def check_path(info: RequestInfo) -> None:
    """Reject a path that ends in a verb. kube-apiserver does so before authentication.

    Raises:
        ApiError: 500.
    """
    if info.resource in _PATH_VERBS and not info.name and not info.is_in_namespace:
        why = f"unable to determine kind and namespace from url, {info.path}"
        raise ApiError(500, "", f"failed to create RequestInfo: {why}")


def check_route(method: str, info: RequestInfo, resource: Resource) -> None:
    """Reject a path or a method that is not valid for the resource.

    Authorization uses the namespace in the path. If that could differ from the object's scope,
    permissions in one namespace would extend to cluster-scoped resources.

    Raises:
        ApiError: 400, 404, 405.
    """
    _check_scope(info, resource)
    is_built_in = not resource.is_custom
    if is_built_in and (info.verb == "proxy" or (info.name and "get" not in resource.verbs)):
        raise resource_not_found()
    if info.verb == "watch" and method != "GET":
        raise method_not_allowed()
    if is_built_in and method == "HEAD" and info.subresource != "proxy":
        raise method_not_allowed()
    if info.verb in {"update", "patch"} and not info.name:
        raise method_not_allowed() if is_built_in else bad_request("name must be provided")


def _check_scope(info: RequestInfo, resource: Resource) -> None:
    has_surplus = bool(info.rest) and info.subresource != "proxy" and not resource.is_custom
    if has_surplus or "/" in info.name or "/" in info.namespace:
        raise resource_not_found()
    if info.is_in_namespace and not info.namespace and info.verb not in {"list", "watch"}:
        raise resource_not_found()
    if info.is_in_namespace == resource.is_namespaced:
        return
    if info.is_in_namespace or info.name:
        raise resource_not_found()
    if info.verb not in {"list", "watch"}:
        raise resource_not_found() if resource.is_custom else method_not_allowed()


def _namespace_and_rest(rest: list[str]) -> tuple[str, list[str]]:
    if rest[0] != "namespaces" or len(rest) == 1:
        return "", rest
    if len(rest) == 2 or (len(rest) == 3 and rest[2] in _NAMESPACE_SUBRESOURCES):  # noqa: PLR2004
        return rest[1], rest  # for authorization, a namespace is inside itself
    return rest[1], rest[2:]


def _verb(method: str, query: Mapping[str, str], *, has_name: bool) -> str:
    verb = _VERBS.get(method, "get" if method in {"GET", "HEAD"} else method.lower())
    if verb == "get" and is_true(query.get("watch", "")) and not has_name:
        return "watch"
    return verb if has_name else _COLLECTION_VERBS.get(verb, verb)


def selected(field_selector: str, field: str) -> str:
    """Return the only value that a selector allows for a field; empty if it allows several."""
    if not field_selector:
        return ""
    try:
        selector = parse_field_selector(field_selector)
    except ApiError:
        return ""  # the list handler reports the invalid selector
    return selector.required(field) or ""


def is_true(text: str) -> bool:
    """Parse a boolean query parameter: anything but empty, `0`, `f` and `false` is true."""
    return text.lower() not in {"", "0", "f", "false"} if text else False
