"""The load that clients put on a cluster, and the call that asks for it. No I/O."""

from dataclasses import dataclass

from kvstore.client.calls import Call
from kvstore.wire.pb import client_load_pb2


@dataclass(frozen=True, slots=True, kw_only=True)
class Load:
    """Rates over the last 5 to 10 seconds, and totals, summed over the members."""

    requests_per_s: float
    received_bytes_per_s: float
    sent_bytes_per_s: float
    loop_share: float
    """Seconds of the members' event loops per second: 1 is all that one member has."""
    watchers: int
    total_requests: int
    total_received_bytes: int
    total_sent_bytes: int
    total_loop_s: float
    method: str
    """The method with the most loop time, such as "Range"."""
    method_share: float
    prefix: bytes
    """The key prefix or key with the most loop time; empty if no request had a key."""
    prefix_share: float
    total_slowed: int = 0
    """Requests that waited for the user's rate limit, and pauses of its streams."""
    total_refused: int = 0


@dataclass(frozen=True, slots=True, kw_only=True)
class ClientLoad:
    """One user on one host."""

    user: str
    """The user, else the common name of the certificate, else empty."""
    host: str
    load: Load
    connections: dict[str, Load]
    """The costliest connections by address, in that order."""
    other_connections: Load | None


@dataclass(frozen=True, slots=True, kw_only=True)
class TopClients:
    """The costliest clients of a cluster, and what the list leaves out."""

    clients: tuple[ClientLoad, ...]
    others: Load
    """The sum of the omitted and the forgotten clients."""
    omitted_clients: int
    forgotten_clients: int
    """How many times a member has forgotten a client, to bound its memory."""
    members: tuple[str, ...]
    """The names of the members whose clients are included."""
    missing_members: dict[str, str]
    """The other members' names, each with the reason."""


def top_clients() -> Call[client_load_pb2.TopResponse, TopClients]:
    path = "/kvstorepb.ClientLoad/Top"
    return Call(path, client_load_pb2.TopRequest(), client_load_pb2.TopResponse, _top_clients)


def _top_clients(reply: client_load_pb2.TopResponse) -> TopClients:
    names = [member.name for member in reply.members]
    problems = {
        # A member that has not started has no name, and several may have the default one.
        member.name
        if member.name and names.count(member.name) == 1
        else f"{member.ID:x}": member.problem
        for member in reply.members
    }
    return TopClients(
        clients=tuple(map(_client, reply.clients)),
        others=_load(reply.others),
        omitted_clients=reply.omitted_clients,
        forgotten_clients=reply.forgotten_clients,
        members=tuple(sorted(name for name, problem in problems.items() if not problem)),
        missing_members={name: problem for name, problem in sorted(problems.items()) if problem},
    )


def _client(client: client_load_pb2.LoadOfClient) -> ClientLoad:
    has_others = client.HasField("other_connections")
    return ClientLoad(
        user=client.user,
        host=client.host,
        load=_load(client.load),
        connections={listed.address: _load(listed.load) for listed in client.connections},
        other_connections=_load(client.other_connections) if has_others else None,
    )


def _load(load: client_load_pb2.Load) -> Load:
    return Load(
        requests_per_s=load.requests_per_second,
        received_bytes_per_s=load.received_bytes_per_second,
        sent_bytes_per_s=load.sent_bytes_per_second,
        loop_share=load.loop_share,
        watchers=load.watchers,
        total_requests=load.total_requests,
        total_received_bytes=load.total_received_bytes,
        total_sent_bytes=load.total_sent_bytes,
        total_loop_s=load.total_loop_seconds,
        method=load.method,
        method_share=load.method_share,
        prefix=load.prefix,
        prefix_share=load.prefix_share,
        total_slowed=load.total_slowed,
        total_refused=load.total_refused,
    )
