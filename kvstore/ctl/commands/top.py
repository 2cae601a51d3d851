"""The `top --clients` command."""

import contextlib
import shutil
import sys
import threading
from collections.abc import Callable
from typing import TYPE_CHECKING

import click

from kvstore.ctl.failure import Exit, Stop
from kvstore.ctl.framework import GoCommand, get_session
from kvstore.ctl.output.terminal import format_table, live_display, print_status, visible
from kvstore.ctl.session import Session, write

if TYPE_CHECKING:
    from kvstore.client.client_load import TopClients

_UNSUPPORTED = (
    "this member does not account for its clients: it is etcd, or an older release of kvstore; "
    "pass an upgraded member as --endpoints"
)


@click.command(
    cls=GoCommand,
    help="Show which clients cause the load on the whole cluster.\n\n"
    "LOOP is the share of one member's event loop. Rates cover the last 5 to 10 seconds. METHOD "
    "and PREFIX are those with the most loop time. The view refreshes in a terminal.\n\n"
    "`kvstore top` shows the members instead.",
    epilog="top --clients\ntop --clients --once --connections\ntop --clients -w json",
)
@click.option("--clients", is_flag=True, help="List the clients, the costliest first")
@click.option("--connections", is_flag=True, help="Also list the connections of each user")
@click.option("--once", is_flag=True, help="Print one table and exit")
@click.pass_context
def top(context: click.Context, *, clients: bool, connections: bool, once: bool) -> None:
    if not clients:
        raise Stop(Exit.BAD_ARGS, "top needs --clients; `kvstore top` shows the members")
    show_clients(get_session(context), shows_connections=connections, is_once=once)


def show_clients(
    session: Session, *, shows_connections: bool, is_once: bool, interval_s: float = 1.0
) -> None:
    """Print the clients once, or keep showing them in a terminal.

    Raises:
        Stop: the first request fails.
    """
    from kvstore.client.client_load import top_clients
    from kvstore.ctl.output import clients_view

    output = session.settings.write_out
    if output not in ("simple", "table", "json"):
        raise Stop(Exit.BAD_FEATURE, f"{output} not supported as output format")
    with contextlib.closing(session.connection()) as connection:

        def sample() -> "TopClients":
            call = top_clients()
            try:
                return call.decode(session.exchange_over(connection, call))
            except Stop as stop:
                if "unknown service" in stop.message:
                    raise Stop(Exit.ERROR, _UNSUPPORTED) from stop
                raise

        first = sample()
        if output == "simple" and sys.stdout.isatty() and not is_once:
            _monitor(sample, first, interval_s, shows_connections=shows_connections)
            return
    if output == "json":
        write(clients_view.json_text(first))
        return
    rows = clients_view.rows(first, shows_connections=shows_connections)
    if output == "table" or sys.stdout.isatty():
        click.echo(format_table(clients_view.TITLES, rows, right_aligned=clients_view.NUMBERS))
    else:
        for row in [clients_view.TITLES, *rows]:
            write("\t".join(row))
    sys.stdout.flush()
    for note in clients_view.notes(first):
        print_status(note)


def _monitor(
    sample: "Callable[[], TopClients]",
    latest: "TopClients",
    interval_s: float,
    *,
    shows_connections: bool,
) -> None:
    """Draw until the user quits. Sampling runs in the background, so keys act immediately."""
    from kvstore.ctl.output import clients_view
    from kvstore.ctl.output.keyboard import QUIT, cbreak_mode, pressed_keys, started

    def next_sample() -> "TopClients":
        threading.Event().wait(interval_s)
        return sample()

    pending, drawn, warning = started(next_sample), "", ""
    with cbreak_mode(), live_display(full_screen=True) as draw:
        while True:
            if pending.done():
                try:
                    latest, warning = pending.result(), ""
                except Stop as stop:
                    warning = f"Out of date: {visible(stop.message.encode())}\n"
                pending = started(next_sample)
            columns, lines = shutil.get_terminal_size()
            screen = warning + clients_view.screen(
                latest, columns, lines - bool(warning), shows_connections=shows_connections
            )
            if screen != drawn:
                draw(screen)
                drawn = screen
            for key in pressed_keys():
                if key in QUIT:
                    return
                shows_connections ^= key == "c"
