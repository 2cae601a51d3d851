import pytest

from kvstore_kube.apiserver.request.info import RequestInfo, check_route, read
from kvstore_kube.kube_api.catalogue import BY_PLURAL
from kvstore_kube.kube_api.errors import ApiError


def parsed(method: str, path: str, **query: str) -> tuple[str, str, str, str, str, str]:
    info = read(method, path, query)
    return (
        info.verb,
        info.group,
        info.resource,
        info.subresource,
        info.namespace,
        info.name,
    )


@pytest.mark.parametrize(
    ("method", "path", "query", "wanted"),
    [
        ("GET", "/api/v1/pods", {}, ("list", "", "pods", "", "", "")),
        ("GET", "/api/v1/pods", {"watch": "1"}, ("watch", "", "pods", "", "", "")),
        ("GET", "/api/v1/watch/pods", {}, ("watch", "", "pods", "", "", "")),
        ("GET", "/api/v1/namespaces/a/pods/b", {}, ("get", "", "pods", "", "a", "b")),
        ("GET", "/api/v1/namespaces/a/pods/b/log", {}, ("get", "", "pods", "log", "a", "b")),
        ("PUT", "/api/v1/namespaces/a/status", {},
         ("update", "", "namespaces", "status", "a", "a")),
        ("GET", "/api/v1/namespaces/a", {}, ("get", "", "namespaces", "", "a", "a")),
        ("DELETE", "/apis/apps/v1/namespaces/a/deployments", {},
         ("deletecollection", "apps", "deployments", "", "a", "")),
        ("PATCH", "/apis/apps/v1/namespaces/a/deployments/b/scale", {},
         ("patch", "apps", "deployments", "scale", "a", "b")),
        ("POST", "/apis/rbac.authorization.k8s.io/v1/clusterroles", {},
         ("create", "rbac.authorization.k8s.io", "clusterroles", "", "", "")),
    ],
)  # fmt: skip
def test_a_path_is_parsed_into_verb_resource_namespace_and_name(
    method: str, path: str, query: dict[str, str], wanted: tuple[str, ...]
) -> None:
    assert parsed(method, path, **query) == wanted


def test_an_escaped_slash_is_part_of_a_name() -> None:
    assert read("GET", "/apis/rbac.authorization.k8s.io/v1/clusterroles/a%2Fb", {}).name == "a/b"


@pytest.mark.parametrize(
    "path", ["/", "/version", "/api", "/api/v1", "/apis/apps/v1", "/healthz/x"]
)
def test_a_non_resource_request_has_only_a_path(path: str) -> None:
    assert read("GET", path, {}) == RequestInfo(verb="get", path=path)


def test_the_path_of_a_proxied_request_is_kept() -> None:
    info = read("GET", "/api/v1/namespaces/a/services/b/proxy/x/y", {})
    assert (info.subresource, info.rest) == ("proxy", ("x", "y"))


def status_of(method: str, path: str) -> int:
    info = read(method, f"/api/v1/{path}", {})
    try:
        check_route(method, info, BY_PLURAL["", "v1", info.resource])
    except ApiError as error:
        return error.code
    return 200


@pytest.mark.parametrize(
    ("method", "path", "status"),
    [
        ("GET", "secrets", 200),
        ("GET", "watch/secrets", 200),
        ("DELETE", "namespaces/a/secrets", 200),
        ("GET", "namespaces/a", 200),
        ("PUT", "namespaces/a/finalize", 200),
        ("GET", "nodes/n/proxy/x/y", 200),
        ("GET", "namespaces/a/pods/p/proxy/x%2Fy", 200),
        ("GET", "namespaces/a/nodes", 404),
        ("GET", "namespaces/a/nodes/n/proxy/x", 404),
        ("GET", "namespaces/a/namespaces/a", 404),
        ("GET", "secrets/s", 404),
        ("GET", "watch/secrets/s", 404),
        ("GET", "secrets/a%2Fs", 404),
        ("GET", "namespaces/a/secrets/b%2Fs", 404),
        ("GET", "namespaces/a%2Fb/secrets", 404),
        ("GET", "namespaces/a/pods/p/status/surplus", 404),
        ("DELETE", "secrets", 405),
        ("POST", "secrets", 405),
        ("POST", "bindings", 405),
        ("GET", "namespaces//secrets", 200),
        ("POST", "namespaces//secrets", 404),
        ("GET", "namespaces/a/bindings/b", 404),
        ("GET", "proxy/namespaces/a/secrets/s", 404),
        ("POST", "watch/namespaces/a/secrets", 405),
        ("DELETE", "watch/namespaces/a/secrets/s", 405),
        ("PATCH", "namespaces/a/secrets", 405),
        ("HEAD", "namespaces/a/secrets/s", 405),
        ("HEAD", "nodes/n/proxy/x", 200),
    ],
)
def test_a_path_must_fit_the_scope_of_its_resource(method: str, path: str, status: int) -> None:
    assert status_of(method, path) == status
