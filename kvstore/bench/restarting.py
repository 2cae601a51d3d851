"""Measures how soon a killed member answers again, and how much memory it uses then."""

import time

from kvstore.bench.drivers import Endpoint, Load, LoadFailed, own_client
from kvstore.bench.members import Members
from kvstore.bench.workload import Workload

RESTART_TIMEOUT_S = 300.0
_RETRY_INTERVAL_S = 0.005


def restart(members: Members, workload: Workload) -> Load:
    """Kill the only member, restart it, and wait for its first successful response.

    Raises:
        LoadFailed: there was none within `RESTART_TIMEOUT_S`.
    """
    endpoint, call = Endpoint(members.endpoints[0]), workload.call()
    started = time.perf_counter()
    members.restart(0)
    while True:
        try:
            own_client.send_all(endpoint, iter([call]), 1)
            break
        except (OSError, LoadFailed):  # not listening yet, or no leader yet
            if time.perf_counter() - started > RESTART_TIMEOUT_S:
                raise
            time.sleep(_RETRY_INTERVAL_S)
    took = time.perf_counter() - started
    return Load.of(
        [int(1e6 * took)],
        seconds=took,
        driver="own",
        driver_cpu_s=0.0,
        status_check="every trailer read",
    )
