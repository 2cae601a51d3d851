"""Root asks any host what takes the space, and checks the keys against the history."""

from kvstore.wire.pb import usage_pb2
from tests.simulation.everything.clients import PREFIX, TIMEOUT_S
from tests.simulation.members.calls import CallResult, UnaryRequest

_REQUEST = usage_pb2.UsageRequest(prefix=PREFIX).SerializeToString()


def measure_now_and_then(site) -> None:
    site.sim.after(site.rng.expovariate(0.5), measure_now_and_then, site)
    if not (listening := [host for host in site.hosts if host.is_alive]):
        return
    host = site.rng.choice(listening)
    history = host.endpoint.history

    def done(reply: CallResult) -> None:
        if not isinstance(reply, bytes):
            return
        usage = usage_pb2.UsageResponse.FromString(reply)
        if (state := history.state_at(usage.header.revision)) is not None:
            site.oracle.record("usage measured")
            if (keys := {row.name for row in usage.rows[1:]}) != state.keys():
                site.oracle.fail("a_revision_names_one_state", f"{host} measures {keys}")

    UnaryRequest(site.wire, host, "/kvstorepb.Usage/Largest", _REQUEST, done, timeout_s=TIMEOUT_S)
