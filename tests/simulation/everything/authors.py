"""Asks every host who made known writes, and checks that against who sent them."""

from kvstore.wire.pb import revisions_pb2
from tests.simulation.everything.clients import TIMEOUT_S
from tests.simulation.everything.histories import History
from tests.simulation.members.calls import CallResult, Status, UnaryRequest

_PATH = "/kvstorepb.Revisions/Authors"
_UNKNOWN = revisions_pb2.Author()


def ask_for_authors(site) -> None:
    """Ask in the background from now on."""
    site.sim.after(site.rng.expovariate(0.5), ask_for_authors, site)
    listening = [host for host in site.hosts if host.is_alive]
    if not listening:
        return
    host = site.rng.choice(listening)
    history = host.endpoint.history
    expected = _expected(site, history)
    request = revisions_pb2.AuthorsRequest(
        changes=[revisions_pb2.KeyChange(key=key, revision=revision) for key, revision in expected]
    )

    def done(result: CallResult) -> None:
        if isinstance(result, Status):
            return
        response = revisions_pb2.AuthorsResponse.FromString(result)
        for (change, author), found in zip(expected.items(), response.authors, strict=True):
            if found != (author if change[1] <= response.header.revision else _UNKNOWN):
                detail = f"{host} names {found.name!r} for {change}, and not {author.name!r}"
                site.oracle.fail("an_author_is_who_wrote", detail)
            site.oracle.record("author named" if found.name else "author unknown")

    UnaryRequest(site.wire, host, _PATH, request.SerializeToString(), done, timeout_s=TIMEOUT_S)


def _expected(site, history: History) -> dict[tuple[bytes, int], revisions_pb2.Author]:
    """Draw some writes, and return the right answers for their keys, and for another key."""
    writes = [write for write in history.writes if write[2] in site.root.senders]
    expected = {}
    for revision, key, value in site.rng.sample(writes, min(len(writes), 8)):
        author = revisions_pb2.Author(kind="USER", name=site.root.senders[value])
        expected[key, revision] = author if history.is_readable(key, revision) else _UNKNOWN
        expected[key + b"?", revision] = _UNKNOWN
    return expected
