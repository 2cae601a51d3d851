"""Adds up loads by client, and converts them to and from the response of `ClientLoad/Top`."""

from typing import Final

from kvstore.rpc.load.costs import Load
from kvstore.rpc.load.ledger import MERGED
from kvstore.rpc.load.prefixes import costliest, shortened
from kvstore.wire.origin import Client
from kvstore.wire.pb import client_load_pb2

CLIENTS_MAX: Final = 100
CONNECTIONS_MAX: Final = 10
"""Per client."""
_USER_CHARACTERS_MAX: Final = 256


class Report:
    """The loads of one member's connections, or of several members'."""

    def __init__(self) -> None:
        self.others = Load()
        self.forgotten = 0
        self._omitted = 0
        self._clients: dict[Client, dict[str, Load]] = {}

    def add(self, client: Client, address: str, load: Load) -> None:
        """Take over the load of a connection."""
        known = self._clients.setdefault(client, {}).setdefault(address, load)
        if known is not load:
            known.add(load)

    def add_watchers(self, client: Client, address: str, watchers: int) -> None:
        """Count the watchers of one stream."""
        connections = self._clients.setdefault(client, {})
        if address not in connections:
            connections[address] = Load()
        connections[address].watchers += watchers

    def response(self) -> client_load_pb2.TopResponse:
        """Return the costliest clients, and the sum of all others."""
        sums = {client: _sum(list(loads.values())) for client, loads in self._clients.items()}
        ranks = {client: load.rank() for client, load in sums.items()}
        ranked = sorted(sums, key=ranks.__getitem__, reverse=True)
        omitted = [sums[client] for client in ranked[CLIENTS_MAX:]]
        return client_load_pb2.TopResponse(
            clients=[
                _client_message(client, sums[client], self._clients[client])
                for client in ranked[:CLIENTS_MAX]
            ],
            others=_message(_sum([self.others, *omitted])),
            omitted_clients=self._omitted + len(omitted),
            forgotten_clients=self.forgotten,
        )

    def add_response(self, response: client_load_pb2.TopResponse) -> None:
        """Add what one member has reported."""
        for listed in response.clients:
            client = Client(listed.user, listed.host)
            for connection in listed.connections:
                self.add(client, connection.address, _load(connection.load))
            if listed.HasField("other_connections"):
                self.add(client, MERGED, _load(listed.other_connections))
        self.others.add(_load(response.others))
        self._omitted += response.omitted_clients
        self.forgotten += response.forgotten_clients


def _sum(loads: list[Load]) -> Load:
    if len(loads) == 1:
        return loads[0]
    total = Load()
    for load in loads:
        total.add(load)
    return total


def _client_message(
    client: Client, load: Load, connections: dict[str, Load]
) -> client_load_pb2.LoadOfClient:
    ranks = {address: load.rank() for address, load in connections.items() if address != MERGED}
    listed = sorted(ranks, key=ranks.__getitem__, reverse=True)[:CONNECTIONS_MAX]
    rest = [load for address, load in connections.items() if address not in listed]
    return client_load_pb2.LoadOfClient(
        user=client.user[:_USER_CHARACTERS_MAX].encode(errors="backslashreplace").decode(),
        host=client.host,
        load=_message(load),
        connections=[
            client_load_pb2.ConnectionLoad(address=address, load=_message(connections[address]))
            for address in listed
        ],
        other_connections=_message(_sum(rest)) if rest else None,
    )


def _message(load: Load) -> client_load_pb2.Load:
    rates, total = load.rates, load.total
    message = client_load_pb2.Load(
        requests_per_second=rates.requests,
        received_bytes_per_second=rates.received_bytes,
        sent_bytes_per_second=rates.sent_bytes,
        loop_share=rates.loop_s,
        watchers=load.watchers,
        total_requests=round(total.requests),
        total_received_bytes=round(total.received_bytes),
        total_sent_bytes=round(total.sent_bytes),
        total_loop_seconds=total.loop_s,
        total_slowed=round(total.slowed),
        total_refused=round(total.refused),
    )
    costs = rates if rates.loop_s else total
    if costs.loop_s and costs.methods:
        method = max(costs.methods, key=costs.methods.__getitem__)
        prefix, prefix_s = costliest(costs.prefixes)
        message.method = method.rpartition("/")[2]
        message.method_share = min(costs.methods[method] / costs.loop_s, 1.0)
        message.prefix = prefix
        message.prefix_share = min(prefix_s / costs.loop_s, 1.0)
    return message


def _load(message: client_load_pb2.Load) -> Load:
    """The inverse of `_message`, as far as that keeps only the costliest method and prefix."""
    load = Load()
    rates, total = load.rates, load.total
    rates.requests = message.requests_per_second
    rates.received_bytes = message.received_bytes_per_second
    rates.sent_bytes = message.sent_bytes_per_second
    rates.loop_s = message.loop_share
    load.watchers = message.watchers
    total.requests = float(message.total_requests)
    total.received_bytes = float(message.total_received_bytes)
    total.sent_bytes = float(message.total_sent_bytes)
    total.loop_s = message.total_loop_seconds
    total.slowed = float(message.total_slowed)
    total.refused = float(message.total_refused)
    costs = rates if rates.loop_s else total
    if message.method:
        costs.methods[message.method] = message.method_share * costs.loop_s
    if message.prefix:
        costs.prefixes[shortened(message.prefix)] = message.prefix_share * costs.loop_s
    return load
