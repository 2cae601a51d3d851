"""A member's settings. `kvstore.server` builds them from flags and files."""

from dataclasses import dataclass, field
from typing import Literal

from kvstore.base.cluster_version import NEWEST_VERSION
from kvstore.base.ids import ClusterId, MemberId
from kvstore.base.limits import Limits

_REQUEST_TIMEOUT_BASE_S = 5.0


@dataclass(frozen=True, slots=True, kw_only=True)
class AutoCompactionConfig:
    """Settings of automatic compaction. A retention of 0 disables it."""

    mode: Literal["periodic", "revision"] = "periodic"
    retention: float = 0.0
    """Seconds, or a number of revisions."""
    is_unattended: bool = False
    """Whether to compact from the start, and to make room and clear NOSPACE."""
    is_early: bool = True
    """Whether an unattended member makes room near the quota, or only after NOSPACE."""


@dataclass(frozen=True, slots=True, kw_only=True)
class CorruptionConfig:
    """Settings of the corruption checks, which compare hashes and verify checksums."""

    at_start: bool = False
    """Whether a member compares its hash with its peers' before it serves clients."""
    interval_s: float = 0.0
    """Interval of the periodic check; 0 disables it."""
    compares_compactions: bool = False
    """Whether hashes are also compared at each compacted revision."""
    compaction_interval_s: float = 60.0
    """How often to check for a new compaction."""
    scrub_interval_s: float = 3600.0
    """The pause between two passes of the scrubber; 0 disables it."""


@dataclass(frozen=True, slots=True, kw_only=True)
class VersionConfig:
    """Settings of the cluster version."""

    version_max: int = NEWEST_VERSION
    """The newest cluster version that this member agrees to."""
    delay_s: float = 24 * 3600.0
    """How long all members support a version before it comes into force; 0: only on request."""


@dataclass(frozen=True, slots=True, kw_only=True)
class PeersConfig:
    """Settings of a member that founds or joins its cluster, and keeps its voters, by itself."""

    url: str
    """This node's peer URL."""
    listed: tuple[str, ...]
    """The peer URLs in `--peers`, sorted."""
    voters: int = 3
    replace_voter_after_s: float = 30.0
    """How long a voter is gone before a read replica gets its vote; 0: never."""
    forget_after_s: float = 0.0
    """How long a member is gone before it is removed; 0: never."""

    @property
    def others(self) -> frozenset[str]:
        """The listed peers without this node."""
        return frozenset(self.listed) - {self.url}

    @property
    def is_listed(self) -> bool:
        """Whether this node is among the listed peers, as a founder must be."""
        return self.url in self.listed


@dataclass(frozen=True, slots=True, kw_only=True)
class MemberConfig:
    """A member's identity and settings."""

    cluster_id: ClusterId
    member_id: MemberId
    name: str
    client_urls: tuple[str, ...]
    heartbeat_s: float = 0.1
    election_timeout_s: float = 1.0
    watch_progress_interval_s: float = 600.0
    strict_reconfiguration: bool = True
    """Whether to refuse membership changes that could lose the quorum."""
    learners_max: int = 1
    peers: PeersConfig | None = None
    """None if the operator manages the membership."""
    auto_compaction: AutoCompactionConfig = field(default_factory=AutoCompactionConfig)
    auto_defragmentation_bytes: int = 0
    """Defragment when this much of the data file is free, and two thirds of it; 0: never."""
    opened_at_ms: int = 0
    """The Unix time at which a lone embedded node was opened; 0 for any other member."""
    corruption: CorruptionConfig = field(default_factory=CorruptionConfig)
    versions: VersionConfig = field(default_factory=VersionConfig)
    limits: Limits = field(default_factory=Limits)

    @property
    def request_timeout_s(self) -> float:
        """How long a request may wait for the cluster (etcd: 5 s + 2 election timeouts)."""
        return _REQUEST_TIMEOUT_BASE_S + 2 * self.election_timeout_s
