"""Applies `--cors`, `--host-whitelist` and `--same-origin-only` to each kind of port.

As in etcd, the first two concern only the client URLs. `--same-origin-only` extends them to all.
"""

from collections.abc import Collection
from dataclasses import replace

from kvstore.member import Member
from kvstore.rpc.http.cors import CrossOrigin
from kvstore.rpc.http.host_whitelist import LOOPBACK_HOSTS, HostWhitelist, host_refusal
from kvstore.rpc.http.same_origin import origin_refusal
from kvstore.rpc.recovery_gate import peer_port_refusal
from kvstore.server.config.settings import ListenConfig
from kvstore.transport.http import Guard
from kvstore.wire.http import HttpHandler, HttpRequest, HttpResponse, Respond


def for_clients(handle: HttpHandler, listen: ListenConfig) -> HttpHandler:
    """Wrap the handler of the client URLs."""
    with_cors = CrossOrigin(handle, listen.cors)
    if listen.is_same_origin_only:
        return _guarded(with_cors, _guard(listen.host_whitelist, listen.cors))
    return HostWhitelist(with_cors, listen.host_whitelist)


def for_metrics(handle: HttpHandler, listen: ListenConfig) -> HttpHandler:
    """Wrap the handler of the metrics URLs."""
    if listen.is_same_origin_only:
        return _guarded(handle, _guard(listen.host_whitelist, listen.cors))
    return handle


def for_peers(listen: ListenConfig) -> Guard | None:
    """Return the guard of the peer URLs. It allows `localhost`, which other members send."""
    if not listen.is_same_origin_only:
        return None
    hosts = (*listen.host_whitelist, *LOOPBACK_HOSTS) if listen.host_whitelist else ()
    guard = _guard(hosts, listen.cors)
    is_secure = all(url.scheme == "https" for url in listen.peer_urls)
    return lambda request: guard(replace(request, is_secure=is_secure))


def for_peers_of(member: Member, listen: ListenConfig) -> Guard:
    """Return `for_peers`, extended to refuse the documents while `member` is recovering."""
    guard = for_peers(listen) or (lambda _: None)
    return lambda request: guard(request) or peer_port_refusal(member, request)


def _guard(hosts: Collection[str], origins: Collection[str]) -> Guard:
    def refusal(request: HttpRequest) -> HttpResponse | None:
        return host_refusal(request, hosts) or origin_refusal(request, origins)

    return refusal


def _guarded(handle: HttpHandler, guard: Guard) -> HttpHandler:
    def guarded(request: HttpRequest, respond: Respond) -> None:
        refusal = guard(request)
        if refusal is None:
            handle(request, respond)
        else:
            respond(refusal)

    return guarded
