"""Checks that a member that started without data never serves a state from before that start."""

from collections.abc import Mapping

from kvstore.rpc.call import BufferedBody, UnaryMethod
from kvstore.wire.http import Body, BodyEvents
from kvstore.wire.origin import NO_CONNECTION
from kvstore.wire.pb import rpc_pb2
from tests.simulation.members.calls import ROOT
from tests.simulation.members.hosts import Host, Site

_INTERVAL_S = 0.1
_READ = rpc_pb2.RangeRequest(key=b"k/0", serializable=True).SerializeToString()


def poll_newcomers(site: Site) -> None:
    """Keep sending serializable reads to the added, repaired and emptied members."""
    site.sim.after(_INTERVAL_S, poll_newcomers, site)
    for host in site.hosts.values():
        if host.is_alive and host.revision_min > 1 and not host.is_paused:
            method = host.methods["/etcdserverpb.KV/Range"]
            assert isinstance(method, UnaryMethod)
            host.post(0.0, method.handle, _Read(host, site), _READ)


class _Read:
    """A unary call that checks the revision of its response."""

    client_name = ROOT
    origin = NO_CONNECTION
    timeout_s = _INTERVAL_S
    is_open = True

    def __init__(self, host: Host, site: Site) -> None:
        self.metadata: Mapping[str, str] = {}
        self._host = host
        self._site = site

    def charge(self, seconds: float) -> None:
        pass

    def reply(self, message: bytes) -> None:
        host, revision = self._host, rpc_pb2.RangeResponse.FromString(message).header.revision
        self._site.oracle.record("newcomer served")
        if revision < host.revision_min:
            detail = f"{host.id} started empty at {host.revision_min}, and serves {revision}"
            # Not raised here, where it would only fail this request.
            self._site.sim.after(0.0, self._site.oracle.fail, "newcomer_has_the_data", detail)

    def begin(self, message_bytes: int, events: BodyEvents) -> Body:
        return BufferedBody(self.reply)

    def fail(self, code: int, text: str) -> None:
        self._site.oracle.record("newcomer refused")
