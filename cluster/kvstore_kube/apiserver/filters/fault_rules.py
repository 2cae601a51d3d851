"""The description of a fault that a test asks for, and which requests it hits. Pure."""

from dataclasses import dataclass
from fnmatch import fnmatchcase
from hashlib import sha256
from typing import Annotated, NamedTuple

import msgspec

from kvstore_kube.apiserver.filters.facts import WRITES
from kvstore_kube.apiserver.request.info import RequestInfo
from kvstore_kube.kube_api.objects import JsonObject

_SHORT = ("get", "list", *WRITES)
_ALL = (*_SHORT, "watch")


class Kind(NamedTuple):
    """What a kind of fault applies to."""

    verbs: tuple[str, ...]
    default_verbs: tuple[str, ...]
    default_seconds: float | None = 0.0


KINDS = {
    "conflict": Kind(("update", "patch", "delete"), ("update", "patch")),
    "error": Kind(_ALL, _ALL),
    "slow-request": Kind(_ALL, _ALL, 1.0),
    "lose-request": Kind(_ALL, _ALL),
    "lose-response": Kind(_SHORT, WRITES),
    "delay-request": Kind(WRITES, WRITES, 1.0),
    "delay-watch": Kind(("watch",), ("watch",), None),
    "expire-watch": Kind(("watch",), ("watch",)),
    "restart": Kind(_SHORT, WRITES, 1.0),
}
"""A kind that `kvstore.simulation.Fault` also has means the same there."""

_Text = Annotated[str, msgspec.Meta(max_length=256)]


class InvalidFault(Exception):
    """The description of a fault is malformed."""


class Spec(msgspec.Struct, frozen=True, forbid_unknown_fields=True, omit_defaults=True):
    """A fault as it is asked for; docs/guides/testing_controllers.md describes the fields."""

    kind: str
    client: _Text = ""
    verbs: tuple[str, ...] = ()
    resource: _Text = ""
    namespace: _Text = ""
    name: _Text = ""
    after: Annotated[int, msgspec.Meta(ge=0)] = 0
    count: Annotated[int, msgspec.Meta(ge=1)] | None = None
    probability: Annotated[float, msgspec.Meta(gt=0, le=1)] = 1.0
    seed: int = 0
    seconds: Annotated[float, msgspec.Meta(ge=0, le=3600)] | None = None
    code: Annotated[int, msgspec.Meta(ge=400, le=599)] | None = None

    @property
    def is_scoped(self) -> bool:
        """Whether anything selects requests."""
        selectors = (self.client, self.verbs, self.resource, self.namespace, self.name, self.after)
        return any(selectors) or self.probability < 1

    @property
    def duration_s(self) -> float | None:
        """How long the fault takes; None means until it is removed."""
        return KINDS[self.kind].default_seconds if self.seconds is None else self.seconds

    def names_resource(self, group: str, plural: str) -> bool:
        """Whether `resource`, without its subresource, is empty or names this one."""
        wanted = self.resource.partition("/")[0]
        return wanted in ("", plural, f"{plural}.{group}")

    def selects(self, info: RequestInfo, names: tuple[str, ...]) -> bool:
        """Whether the fault is for this request, of a client that has these names."""
        return (
            info.verb in (self.verbs or KINDS[self.kind].default_verbs)
            and self.names_resource(info.group, info.resource)
            and self.resource.partition("/")[2] in ("", info.subresource)
            and self.namespace in ("", info.namespace)
            and self.name in ("", info.name, info.selected_name)
            and (not self.client or any(fnmatchcase(name, self.client) for name in names))
        )


def parse(body: bytes) -> Spec:
    """Read a fault from JSON.

    Raises:
        InvalidFault: the message names the field.
    """
    try:
        spec = msgspec.json.decode(body, type=Spec)
    except (msgspec.DecodeError, UnicodeError) as error:
        raise InvalidFault(str(error)) from None
    if spec.kind not in KINDS:
        raise InvalidFault(f"kind: must be one of {', '.join(KINDS)}")
    if not set(spec.verbs) <= set(allowed := KINDS[spec.kind].verbs):
        raise InvalidFault(f"verbs: {spec.kind} applies to {', '.join(allowed)}")
    if spec.code is not None and spec.kind != "error":
        raise InvalidFault("code: only a fault of the kind error has one")
    if spec.seconds is not None and spec.kind == "expire-watch":
        raise InvalidFault("seconds: expire-watch takes no time; add a delay-watch before it")
    return spec


@dataclass(slots=True, eq=False)
class Fault:
    """A fault that has been added, and how often it has hit."""

    id: int
    spec: Spec
    matches: int = 0
    hits: int = 0

    @property
    def is_spent(self) -> bool:
        """Whether it hits no more. A restart hits once, unless it has a count."""
        count = self.spec.count or (1 if self.spec.kind == "restart" else None)
        return count is not None and self.hits >= count

    def draw(self) -> bool:
        """Count a request that the fault selects, and return whether it is hit."""
        if self.is_spent:
            return False
        self.matches += 1
        digest = sha256(b"%d %d" % (self.spec.seed, self.matches)).digest()  # the same in each run
        fraction = int.from_bytes(digest[:4]) / 2**32
        is_hit = self.matches > self.spec.after and fraction < self.spec.probability
        self.hits += is_hit
        return is_hit

    def to_json(self) -> JsonObject:
        """Return the description, with `id` and `hits`."""
        return {"id": self.id, **msgspec.to_builtins(self.spec), "hits": self.hits}
