"""Root asks any host for the costliest clients, whatever state the other members are in."""

from math import isfinite

from kvstore.wire.pb import client_load_pb2
from tests.simulation.everything.clients import CONFIDENTIAL, TIMEOUT_S
from tests.simulation.members.calls import CallResult, UnaryRequest


def ask_now_and_then(site) -> None:
    site.sim.after(site.rng.expovariate(0.5), ask_now_and_then, site)
    if not (listening := [host for host in site.hosts if host.is_alive]):
        return
    host = site.rng.choice(listening)

    def done(reply: CallResult) -> None:
        if not isinstance(reply, bytes):
            return
        top = client_load_pb2.TopResponse.FromString(reply)
        problems = {member.ID: member.problem for member in top.members}
        site.oracle.record(
            "clients of some members" if any(problems.values()) else "clients of all"
        )
        shares = [client.load.loop_share for client in top.clients]
        is_sane = all(isfinite(share) and share >= 0 for share in shares)
        if CONFIDENTIAL in reply:
            site.oracle.fail("nobody_exceeds_their_role", f"{host} shows a value among its clients")
        if problems.get(top.header.member_id) != "" or not is_sane:
            site.oracle.fail("an_intact_majority_serves", f"{host} reports {top}")

    UnaryRequest(site.wire, host, "/kvstorepb.ClientLoad/Top", b"", done, timeout_s=TIMEOUT_S)
