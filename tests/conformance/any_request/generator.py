"""Generates whole requests from a seed."""

from dataclasses import dataclass
from typing import Final

from kvstore.rpc.gateway.routes import ROUTES
from tests.conformance.any_request.forms import json_form, wire_form
from tests.conformance.any_request.values import FieldSampler, fields
from tests.support.clients.any_rpc import METHODS

CALLERS: Final = ("", "root", "root", "reader", "nobody", "a token of nobody")
"""The callers: anonymous, existing users, and an unknown one."""
_WEIGHTS: Final = {
    "KV": 12,
    "Lease": 5,
    "Watch": 12,
    "Lock": 2,
    "Election": 2,
    "Cluster": 1,
    "Maintenance": 1,
    "Auth": 2,
}
_RARE: Final = frozenset(("Defragment", "Snapshot", "Observe", "AuthDisable"))
"""Methods that are slow, or that make later requests uninteresting."""
_PATHS: Final = {route.method: path for path, route in reversed(ROUTES.items())}


@dataclass(frozen=True, slots=True)
class Request:
    """A gRPC request, or a JSON gateway request if `path` is a gateway path."""

    method: str
    caller: str
    path: str
    body: bytes

    @property
    def is_json(self) -> bool:
        """Whether it goes to the gateway."""
        return self.path != self.method


def _methods() -> list[str]:
    found = []
    for method in METHODS:
        service, _, name = method.rpartition("/")
        found += [method] * (1 if name in _RARE else 4 * _WEIGHTS[service.rpartition(".")[2]])
    return found


_WEIGHTED: Final = _methods()


def draw(rng: FieldSampler, revision: int) -> Request:
    """Generate a request for a store whose revision is near `revision`."""
    method = rng.one_of(_WEIGHTED)
    descriptor = METHODS[method]
    content = fields(rng, descriptor.input_type, revision)
    caller = rng.one_of(CALLERS)
    if method in _PATHS and not descriptor.server_streaming and rng.chance(0.25):
        return Request(method, caller, _PATHS[method], json_form(rng, content).encode())
    return Request(method, caller, method, wire_form(rng, content))
