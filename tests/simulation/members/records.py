"""The clients' records of their operations, which `verification` checks."""

from dataclasses import dataclass, field
from enum import Enum

from kvstore.wire.pb import rpc_pb2

Request = (
    rpc_pb2.PutRequest
    | rpc_pb2.DeleteRangeRequest
    | rpc_pb2.TxnRequest
    | rpc_pb2.RangeRequest
    | rpc_pb2.CompactionRequest
    | rpc_pb2.LeaseGrantRequest
    | rpc_pb2.LeaseRevokeRequest
)
Response = (
    rpc_pb2.PutResponse
    | rpc_pb2.DeleteRangeResponse
    | rpc_pb2.TxnResponse
    | rpc_pb2.RangeResponse
    | rpc_pb2.CompactionResponse
    | rpc_pb2.LeaseGrantResponse
    | rpc_pb2.LeaseRevokeResponse
)


class Fate(Enum):
    """The outcome of an operation, as far as its client knows."""

    OK = "ok"
    REFUSED = "refused"
    """The operation definitely has no effect, now or later."""
    UNKNOWN = "unknown"


@dataclass(slots=True)
class Operation:
    """One RPC of one client."""

    client: str
    member: int
    request: Request
    invoked: float
    returned: float = float("inf")
    fate: Fate = Fate.UNKNOWN
    response: Response | None = None
    why: str = ""

    @property
    def revision(self) -> int:
        assert self.response is not None
        return self.response.header.revision

    @property
    def is_linearizable(self) -> bool:
        return not (isinstance(self.request, rpc_pb2.RangeRequest) and self.request.serializable)

    def __str__(self) -> str:
        request = " ".join(str(self.request).split())[:150]
        result = self.why or (f"revision {self.revision}" if self.response is not None else "")
        return (
            f"{self.client} at {self.member} {type(self.request).__name__} {request}: "
            f"{self.fate.value} {result}"
        )


@dataclass(slots=True)
class LeaseRecord:
    """A client's record of a lease that it was granted."""

    lease: int
    ttl_s: int
    granted: float
    """When the grant request was sent."""
    renewals: list[tuple[float, float, int]] = field(default_factory=list)
    """The request and response times of each successful renewal, and its TTL."""
    may_be_revoked: bool = False
    """Whether a revoke was ever requested."""

    def promised_until(self, instant: float, *, drift: float) -> float:
        """Return the earliest expiry that the responses up to `instant` allow."""
        promises = [(self.granted, self.ttl_s)]
        promises += [(sent, ttl) for sent, responded, ttl in self.renewals if responded <= instant]
        return max(sent + ttl / (1 + drift) for sent, ttl in promises)


@dataclass(frozen=True, slots=True)
class Inspection:
    """A completed backup, hash or streamed list of one member."""

    what: str
    member: int
    invoked: float
    revision: int
    """The revision that it returned."""


@dataclass(slots=True)
class Records:
    """The records of all clients of a run."""

    operations: list[Operation] = field(default_factory=list)
    seen: list[tuple[float, int]] = field(default_factory=list)
    """(time, revision) for each watch response that a client received."""
    inspections: list[Inspection] = field(default_factory=list)
    leases: dict[int, LeaseRecord] = field(default_factory=dict)
