"""Long JSON bodies take turns."""

import json

from kvstore.base.errors import RateLimited, TooManyOperations
from kvstore.base.fair_queue import NO_CLIENT
from kvstore.rpc.gateway.requests import BodyLimits, RequestParser
from kvstore.rpc.gateway.routes import ROUTES
from kvstore.wire.meters import Meter, Meters
from kvstore.wire.origin import Origin
from tests.unit.rpc.manual_scheduler import ManualScheduler


def parsed(limits, *bodies):
    """Return the host and the result of each (host, compares), in the order in which they end."""
    scheduler, ended, route = ManualScheduler(), [], ROUTES["/v3/kv/txn"]
    parser = RequestParser(scheduler, limits)
    for host, compares in bodies:
        body = json.dumps({"compare": [{}] * compares}).encode()
        meter = Meter(Meters(), route.method, Origin(host), {})
        parser.parse(
            route, body, lambda result, host=host: ended.append((host, result)), lambda: True, meter
        )
    scheduler.settle()
    return ended


def test_a_body_passes_a_much_longer_one():
    assert [host for host, _ in parsed(BodyLimits(), ("a", 9000), ("b", 2100))] == ["b", "a"]


def test_clients_alternate_with_bodies_of_one_size():
    ended = parsed(BodyLimits(), *[(host, 2100) for host in "aaaab"])
    assert "".join(host for host, _ in ended) == "aabaa"


def test_parsing_stops_at_the_limit_of_operations():
    (_, fitting), (_, refused) = parsed(BodyLimits(txn_ops_max=3), ("a", 3), ("a", 4))
    assert (type(fitting), type(refused)) == (list, TooManyOperations)


def test_a_body_is_refused_on_arrival_or_when_its_turn_comes():
    credit = [NO_CLIENT]

    def admit(_meter):
        if not credit:
            raise RateLimited
        return credit.pop()

    ended = parsed(BodyLimits(admit=admit), ("a", 2100), ("b", 2100))
    assert [(host, type(error)) for host, error in ended] == [
        ("b", RateLimited),
        ("a", RateLimited),
    ]
