"""A request at which a fault can begin."""

from dataclasses import dataclass, field

from google.protobuf.message import DecodeError

from kvstore.simulation.call_sites import CallSite
from kvstore.simulation.faults import Cue, PlannedFault
from kvstore.simulation.timeline import Entry
from kvstore.wire.pb import rpc_pb2

RENEWAL = "LeaseKeepAlive"


@dataclass(frozen=True, slots=True)
class Trigger:
    """A worker's request or lease renewal, as it arrived."""

    worker: int
    request: int
    is_write: bool
    at_s: float
    site: CallSite = field(default_factory=CallSite)
    entry: Entry | None = field(default=None, compare=False)

    @property
    def is_renewal(self) -> bool:
        return self.site.method == RENEWAL

    @property
    def changes_keys(self) -> bool:
        """Whether it is a write, other than that of a lease."""
        return self.is_write and not self.site.method.startswith("Lease")

    @property
    def served_s(self) -> float:
        """How long the store took to respond, if that is known."""
        return self.entry.until_s - self.at_s if self.entry and self.entry.until_s else 0.0

    @property
    def is_serializable(self) -> bool:
        """Whether it is a read that a member answers by itself."""
        request = self.entry.request if self.entry and self.site.method == "Range" else None
        try:
            return request is not None and rpc_pb2.RangeRequest.FromString(request).serializable
        except DecodeError:
            return False

    @property
    def is_refused(self) -> bool:
        """Whether the response was an error."""
        result = self.entry.result if self.entry else ""
        if self.entry is None or isinstance(result, bytes) or not result:
            return False
        return self.entry.request is not None or result.startswith(("4", "5"))  # an HTTP status

    @property
    def has_succeeded(self) -> bool:
        """Whether there was a response other than an error."""
        return bool(self.entry and self.entry.result) and not self.is_refused

    @property
    def is_negative(self) -> bool:
        """Whether a comparison failed or a read found nothing, which programs branch on."""
        result = self.entry.result if self.entry else ""
        if isinstance(result, str):
            return result.startswith("4")
        if self.site.method == "Txn":
            return not rpc_pb2.TxnResponse.FromString(result).succeeded
        return self.site.method == "Range" and not rpc_pb2.RangeResponse.FromString(result).count

    def begins(self, fault: PlannedFault | Cue) -> bool:
        """Whether `fault` is planned at this request."""
        own = self.worker, self.is_renewal, self.request
        return own == (fault.worker, fault.at_renewal, fault.request)
