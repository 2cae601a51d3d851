"""Adds to a failure's timeline the calls that reached no server, and so have no line of their own.

Like log records, these lines are no part of a run's digest: they name lines of the user's code.
"""

from collections.abc import Callable

from kvstore.simulation.call_sites import CallSite, CallSites, current_stack
from kvstore.simulation.fakes.loop import Process
from kvstore.simulation.fakes.simulator import START
from kvstore.simulation.fakes.sockets import Address, NetworkLoop, SimSocket
from kvstore.simulation.log_records import Placed
from kvstore.simulation.timeline import Entry, Kind


def report(
    loop: NetworkLoop, sites: CallSites, position: Callable[[], int], records: list[Placed]
) -> None:
    """Append to `records` from now on. Retries share a line until the timeline has a new one."""
    positions: dict[tuple[Process, CallSite], int] = {}

    def add(process: Process, site: CallSite, result: str) -> None:
        if process.is_alive and site.stack and positions.get((process, site)) != position():
            positions[process, site] = position()
            entry = Entry(
                loop.time() - START, process.name, str(site), result=result, kind=Kind.LOSS
            )
            records.append((position(), entry))

    def dropped(sender: SimSocket, data: bytes) -> None:
        site = CallSite(sites.of_data(sender, data), "sends")
        add(sender.process, site, "it never arrives")

    def not_connected(address: Address, error: OSError) -> None:
        server = address if isinstance(address, str) else f"{address[0]}:{address[1]}"
        site = CallSite(current_stack(), "cannot connect")
        add(loop.current_process, site, f"{server}: {error.strerror}")

    loop.on_drop, loop.on_connect_error = dropped, not_connected
