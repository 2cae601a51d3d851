"""Turns the load of a cluster's clients into the rows, notes and JSON of `top --clients`."""

import json
from dataclasses import asdict
from typing import Final

from kvstore.client.client_load import ClientLoad, Load, TopClients
from kvstore.ctl.go_text import size
from kvstore.ctl.output.terminal import format_table, visible

NUMBERS: Final = ("LOOP", "REQ/s", "IN/s", "OUT/s", "WATCHERS", "REQUESTS")
TITLES: Final = ("USER", "ADDRESS", *NUMBERS, "METHOD", "PREFIX")
_NARROW_COLUMNS: Final = 100
_BRANCH: Final = "↳ "


def rows(top: TopClients, *, shows_connections: bool) -> list[list[str]]:
    """Return a row per client, followed by its connections if that is all that tells them apart."""
    lines = []
    for client in top.clients:
        lines += _client_rows(client, shows_connections=shows_connections or not client.user)
    if top.omitted_clients or top.forgotten_clients:
        lines.append(["(others)", "", *_cells(top.others)])
    return lines


def notes(top: TopClients) -> list[str]:
    """Return a line for everything that the rows leave out."""
    lines = [
        f"The clients of {_text(name)} are missing: {_text(problem)}."
        for name, problem in top.missing_members.items()
    ]
    lines += [
        f"The rate limit of {_text(client.user)} has slowed {client.load.total_slowed:,} and "
        f"refused {client.load.total_refused:,} requests from {_text(client.host)}."
        for client in top.clients
        if client.load.total_slowed or client.load.total_refused
    ]
    if top.omitted_clients:
        lines.append(f"(others) includes {top.omitted_clients:,} lighter clients.")
    if top.forgotten_clients:
        lines.append(
            f"(others) includes {top.forgotten_clients:,} light clients that members have "
            "forgotten, to bound their memory."
        )
    return lines


def screen(top: TopClients, columns: int, lines: int, *, shows_connections: bool) -> str:
    """Return the full-screen view, cut to the terminal's size."""
    members = len(top.members) + len(top.missing_members)
    head = f"Clients of {len(top.members)} of {members} members, by loop time in the last seconds"
    foot = [*notes(top), "press c for connections, and q to quit"]
    table = [list(TITLES), *rows(top, shows_connections=shows_connections)]
    room = max(lines - len(foot) - 4, 2)
    if len(table) > room:
        foot.insert(0, f"{len(table) - room} more rows: see --once")
    if columns < _NARROW_COLUMNS:
        dropped = (TITLES.index("IN/s"), TITLES.index("REQUESTS"))
        table = [[cell for at, cell in enumerate(row) if at not in dropped] for row in table]
    body = format_table(table[0], table[1:room], right_aligned=NUMBERS, fit=True)
    return "\n".join([head, "", body, "", *foot])


def json_text(top: TopClients) -> str:
    """Return one line of ASCII, with the fields of `TopClients`; prefixes are escaped text."""
    return json.dumps(asdict(top), default=visible, separators=(",", ":"))


def _client_rows(client: ClientLoad, *, shows_connections: bool) -> list[list[str]]:
    user, connections = _text(client.user) or "-", client.connections
    if len(connections) == 1 and client.other_connections is None:
        return [[user, _text(next(iter(connections))), *_cells(client.load)]]
    lines = [[user, _text(client.host), *_cells(client.load)]]
    if shows_connections and connections:
        lines += [["", _BRANCH + _text(name), *_cells(load)] for name, load in connections.items()]
        if client.other_connections is not None:
            lines.append(["", f"{_BRANCH}(others)", *_cells(client.other_connections)])
    return lines


def _cells(load: Load) -> list[str]:
    return [
        f"{load.loop_share:.1%}",
        f"{load.requests_per_s:.{0 if load.requests_per_s >= 10 else 1}f}",  # noqa: PLR2004
        size(round(load.received_bytes_per_s)),
        size(round(load.sent_bytes_per_s)),
        str(load.watchers),
        str(load.total_requests),
        f"{_text(load.method)} {load.method_share:.0%}" if load.method else "-",
        f"{visible(load.prefix)} {load.prefix_share:.0%}" if load.prefix else "-",
    ]


def _text(name: str) -> str:
    return visible(name.encode())
