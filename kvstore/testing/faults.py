"""The kinds of faults, for simulated tests, chaos runs and `verify` alike."""

from enum import Flag, auto


class Fault(Flag):
    """A kind of fault, or a set of them: `Fault.ALL & ~Fault.KILL_WORKER`."""

    LOSE_RESPONSE = auto()
    """The request takes effect, but the worker gets a timeout."""
    LOSE_REQUEST = auto()
    """The request has no effect, and the worker gets a timeout."""
    DELAY_REQUEST = auto()
    """The worker gets a timeout, and the request takes effect later."""
    PAUSE_WORKER = auto()
    """None of the worker's tasks runs, as during a VM migration. Its leases are not renewed."""
    DISCONNECT_WORKER = auto()
    """The worker's traffic is dropped. At the end its connections are reset."""
    KILL_WORKER = auto()
    """The worker dies. One that was given as a function is restarted."""
    REVOKE_LEASE = auto()
    """An operator revokes the leases that the worker has granted.

    It is in no group, because the store itself never ends a lease early.
    """
    COMPACT = auto()
    """All history is compacted, repeatedly."""
    KILL_MEMBER = auto()
    """A member is killed, and restarted."""
    PARTITION = auto()
    """A member is cut off from its peers. Clients still reach it."""
    PAUSE_MEMBER = auto()
    """A member's process is suspended."""
    SLOW_DISK = auto()
    """A member's syncs block."""
    POWER_CUT = auto()
    """All members lose power and their unsynced writes, and restart. Real ones are killed."""
    STALL_WATCH = auto()
    """The events of a worker's Kubernetes watch are held back, so its cache is stale."""
    EXPIRE_WATCH = auto()
    """Such a watch stalls, and then ends with 410 Gone instead of its events."""
    KILL_API_SERVER = auto()
    """The Kubernetes API server is killed, and restarted."""
    CLOCK_AHEAD = auto()
    """The worker's wall clock jumps ahead by the fault's duration, and stays so until healed."""
    CLOCK_BEHIND = auto()
    """The same, but backwards."""
    DEAF_MEMBER = auto()
    """A member can send to its peers, but receives nothing from them."""
    MUTE_MEMBER = auto()
    """A member receives from its peers, but nothing that it sends them arrives."""
    BRIDGE = auto()
    """All other members are cut off from each other, but stay connected to one."""
    FULL_DISK = auto()
    """A member's disk has no space left."""
    SKEW_MEMBER = auto()
    """A member's wall clock jumps."""
    DROP_CONNECTIONS = auto()
    """The other ends forget the worker's connections, as a NAT does, and nobody tells it.

    It is in no group, so ask for it by name.
    """

    EXPIRE_LEASE = REVOKE_LEASE
    """An older name."""

    NONE = 0
    REQUESTS = LOSE_RESPONSE | LOSE_REQUEST | DELAY_REQUEST
    WORKERS = PAUSE_WORKER | DISCONNECT_WORKER | KILL_WORKER
    CLOCKS = CLOCK_AHEAD | CLOCK_BEHIND
    MEMBERS = KILL_MEMBER | PARTITION | PAUSE_MEMBER | SLOW_DISK
    CLUSTER = MEMBERS | POWER_CUT | COMPACT
    WATCHES = STALL_WATCH | EXPIRE_WATCH
    KUBERNETES = WATCHES | KILL_API_SERVER
    ALL = REQUESTS | WORKERS | CLOCKS | CLUSTER | KUBERNETES
    """The default of `@simulated`: what can happen although the store keeps its guarantees."""
