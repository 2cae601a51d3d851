"""Crashes, pauses and partitions. Each ends by itself, and may hit the operator's work."""

from kvstore.simulation.fakes.sockets import SimSocket
from tests.simulation.everything.hosts import Host

_BEGIN_WITHIN_S = 6.0
_SPANS_S = (0.3, 2.0, 7.0)


class Troubles:
    """The faults of a run that are nobody's doing."""

    def __init__(self, site) -> None:
        self._site = site
        self._sim = site.sim
        self._loop = site.loop
        self.over_at = 0.0

    def brew(self, within_s: float = _BEGIN_WITHIN_S) -> None:
        """Let a few faults happen in the next seconds."""
        rng = self._site.rng
        for _ in range(rng.choice((0, 1, 2, 3))):
            delay_s, span_s = rng.uniform(0, within_s), rng.choice(_SPANS_S)
            self.over_at = max(self.over_at, self._sim.now + delay_s)
            self._sim.after(delay_s, self._strike, span_s)

    def isolate(self, host: Host, span_s: float) -> None:
        """Cut a host off from all others. Its clients still reach it."""
        for other in self._site.hosts:
            if other is not host:
                self._cut(host, other, span_s)

    def _strike(self, span_s: float) -> None:
        site, rng = self._site, self._site.rng
        running = [host for host in site.hosts if host.is_enabled and host.process is not None]
        if not running:
            return
        kind = rng.choice(("kill", "kill", "kill_all", "pause", "partition", "partial_partition"))
        host = rng.choice(running)
        site.fault(kind, host, span_s)
        if kind == "partition":
            self.isolate(host, span_s)
        elif kind == "partial_partition":
            self._cut(host, rng.choice([peer for peer in site.members if peer is not host]), span_s)
        elif kind == "pause":
            host.process.is_paused = host.process.is_alive
            self._end_after(span_s, self._loop.resume, host.process)
        else:
            for victim in running if kind == "kill_all" else [host]:
                victim.kill()

    def _cut(self, one: Host, two: Host, span_s: float) -> None:
        """Refuse new connections. The open ones are reset, or else lose everything from now on."""
        pair, is_silent = {one.name, two.name}, self._site.rng.random() < 0.5
        self._loop.cuts.append(pair)
        self._end_after(span_s, self._loop.cuts.remove, pair)
        sockets: list[SimSocket] = list(self._loop.sockets_of(one.process)) if one.process else []
        for socket in sockets:
            if socket.peer.process.name != two.name:
                continue
            if is_silent:
                socket.tap = socket.peer.tap = lambda _: None
            else:
                socket.lose(ConnectionResetError())

    def _end_after(self, span_s: float, end, *arguments: object) -> None:
        self.over_at = max(self.over_at, self._sim.now + span_s)
        self._sim.after(span_s, end, *arguments)
