"""A local DNS server that dnspython uses for the duration of a test."""

import contextlib
import socket
import threading
from collections.abc import Iterator, Mapping

import dns.message
import dns.rcode
import dns.rdatatype
import dns.resolver
import dns.rrset
import pytest


@contextlib.contextmanager
def name_server(
    records: Mapping[str, list[str]], monkeypatch: pytest.MonkeyPatch
) -> Iterator[None]:
    """Respond to queries by name, regardless of the record type."""
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as server:
        server.bind(("127.0.0.1", 0))
        thread = threading.Thread(target=_serve, args=(server, records))
        thread.start()
        resolver = dns.resolver.Resolver(configure=False)
        resolver.nameservers, resolver.port = ["127.0.0.1"], server.getsockname()[1]
        monkeypatch.setattr(dns.resolver, "default_resolver", resolver)
        yield
        server.sendto(b"", server.getsockname())
        thread.join()


def _serve(server: socket.socket, records: Mapping[str, list[str]]) -> None:
    """Serve until an empty datagram arrives."""
    while True:
        data, client = server.recvfrom(4096)
        if not data:
            return
        question = dns.message.from_wire(data)
        response = dns.message.make_response(question)
        (asked,) = question.question
        found = records.get(asked.name.to_text())
        if found is None:
            response.set_rcode(dns.rcode.NXDOMAIN)
        else:
            kind = dns.rdatatype.to_text(asked.rdtype)
            response.answer.append(dns.rrset.from_text_list(asked.name, 60, "IN", kind, found))
        server.sendto(response.to_wire(), client)
