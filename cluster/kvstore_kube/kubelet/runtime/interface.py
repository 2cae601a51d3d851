"""The container runtime interface: start, signal and inspect containers."""

from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass, field
from enum import Enum, IntEnum
from pathlib import Path
from typing import NamedTuple, Protocol

from kvstore_kube.kube_api.objects import JsonObject


class ContainerId(NamedTuple):
    """One run of one container of one pod; `attempt` counts its restarts."""

    pod_uid: str
    name: str
    attempt: int

    def __str__(self) -> str:
        return f"process://{self.pod_uid}.{self.name}.{self.attempt}"


class Sandbox(NamedTuple):
    """What a pod's containers share, and a reboot takes away: its network and memory volumes.

    Both fields are empty for the sandbox of containers that an older release has started.
    """

    id: str
    pod_ip: str


CAPABILITIES = (
    *("CHOWN", "DAC_OVERRIDE", "DAC_READ_SEARCH", "FOWNER", "FSETID", "KILL", "SETGID", "SETUID"),
    *("SETPCAP", "LINUX_IMMUTABLE", "NET_BIND_SERVICE", "NET_BROADCAST", "NET_ADMIN", "NET_RAW"),
    *("IPC_LOCK", "IPC_OWNER", "SYS_MODULE", "SYS_RAWIO", "SYS_CHROOT", "SYS_PTRACE", "SYS_PACCT"),
    *("SYS_ADMIN", "SYS_BOOT", "SYS_NICE", "SYS_RESOURCE", "SYS_TIME", "SYS_TTY_CONFIG", "MKNOD"),
    *("LEASE", "AUDIT_WRITE", "AUDIT_CONTROL", "SETFCAP", "MAC_OVERRIDE", "MAC_ADMIN", "SYSLOG"),
    *("WAKE_ALARM", "BLOCK_SUSPEND", "AUDIT_READ", "PERFMON", "BPF", "CHECKPOINT_RESTORE"),
)
"""The capability names, indexed by their kernel numbers."""
UNKNOWN_EXIT_CODE = 137
UNKNOWN_END = "The container could not be located when the pod was terminated"
"""The status message of a container whose exit was not recorded."""


class Phase(Enum):
    """The state of a run."""

    STARTING = "starting"
    RUNNING = "running"
    EXITED = "exited"


@dataclass(frozen=True, slots=True)
class Run:
    """The state of one run of a container. Times are Unix seconds, or 0 if not yet reached."""

    id: ContainerId
    phase: Phase
    started_at: float = 0.0
    finished_at: float = 0.0
    exit_code: int = 0
    signal: int = 0
    reason: str = ""
    message: str = ""
    image: str = ""
    """The image that the run was started from; empty if an older release started it."""
    image_id: str = ""
    """The name of its OCI image, with the digest; empty for a host process."""
    resources: str = ""
    """The `resources` in effect, as JSON; empty if the run cannot be resized."""
    sandbox: str = ""
    """The ID of the sandbox in which it was started."""
    failures: int = 0
    """How many exits in a row came before it, and count toward its backoff."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Isolation:
    """The part of the configuration that only containers of OCI images have."""

    image_directory: str
    """The image's directory in the store."""
    image_id: str
    resources: str
    """As in `Run`."""
    sub_paths: Mapping[str, str]
    """Maps each mount source that is a `subPath` to the volume that it must be inside."""
    seccomp: str
    """The type of the seccomp profile; empty if the pod names none."""
    has_host_pids: bool
    has_host_ipc: bool
    stop_signal: int
    """The signal that the image wants instead of SIGTERM."""
    shares_pids: bool = False
    oom_score_adj: int = 0


@dataclass(frozen=True, slots=True)
class ContainerConfig:
    """The complete configuration of a run. Field names are the keys of its `config.json`."""

    argv: Sequence[str]
    env: Mapping[str, str]
    working_directory: str
    image: str = ""
    mounts: Mapping[str, str] = field(default_factory=dict)
    """Maps each path in the container to the host file or directory mounted there."""
    read_only: Sequence[str] = ()
    """The mount paths that are read-only."""
    read_only_trees: Sequence[str] = ()
    """Those of them in which the mounts below the source are read-only, too."""
    own_directories: Sequence[str] = ()
    """The image's volumes: paths that get a private empty directory unless mounted over."""
    has_user_namespace: bool = False
    """Whether to mount in a user namespace, because the kubelet is unprivileged."""
    has_fixed_root: bool = False
    """`readOnlyRootFilesystem`: only volumes, /dev, /proc and /sys are writable."""
    gains_nothing: bool = False
    """Whether to set no_new_privs (`allowPrivilegeEscalation: false`)."""
    capabilities: Sequence[int] | None = None
    """The capability bounding set, as kernel capability numbers; None keeps all."""
    kernel_settings: Mapping[str, str] = field(default_factory=dict)
    """Network and IPC sysctls, by dotted name (`net.ipv4.x`)."""
    identity: Sequence[int] = ()
    """The UID, GID and supplementary groups; empty keeps the kubelet's."""
    log: str = ""
    termination_log: str = ""
    """The container's `terminationMessagePath`; empty if it has none."""
    log_explains: bool = False
    """`FallbackToLogsOnError`: use the log's tail if a failed run left no termination message."""
    memory_bytes_max: int = 0
    """The memory limit; 0 for none."""
    cpu_milli_max: int = 0
    """The CPU limit in millicores; 0 for none."""
    stdin: bool = False
    """Whether attached clients can write to stdin; otherwise stdin is /dev/null."""
    stdin_once: bool = False
    """Whether stdin closes when the first attached client disconnects."""
    tty: bool = False
    """Whether to allocate a terminal."""
    hostname: str = ""
    """The container's hostname; empty keeps the host's."""
    network: str = ""
    """The path of the pod's network namespace; empty for the host network."""
    isolation: Isolation | None = None
    """None for a host process."""
    image_note: str = ""
    """What the `Pulled` event says about the image, besides that it is present."""
    warnings: Sequence[str] = ()
    """The messages of events about fields that have no effect."""
    stop_signal: int = 0
    """The signal that the pod's spec wants instead of SIGTERM or the image's; 0 for none."""
    sandbox: str = ""
    failures: int = 0
    """As in `Run`, which has them from here."""


class Usage(NamedTuple):
    """The CPU time used so far, and the memory in use now."""

    cpu_s: float
    working_set_bytes: int


class Channel(IntEnum):
    """The streams of exec and attach, with their numbers in `channel.k8s.io`."""

    STDIN = 0
    STDOUT = 1
    STDERR = 2
    ERROR = 3
    RESIZE = 4
    CLOSE = 255


class Size(NamedTuple):
    """The size of a terminal, in characters."""

    width: int
    height: int


Sink = Callable[[Channel, bytes], Awaitable[None]]


class Session(Protocol):
    """The I/O of an attach session with a container, or of an exec session in it."""

    async def copy_output(self, sink: Sink) -> None:
        """Copy all output to `sink` until EOF."""
        ...

    async def write(self, data: bytes) -> None:
        """Write to stdin. The data is dropped if stdin is closed."""
        ...

    async def end_input(self) -> None:
        """Close stdin."""
        ...

    def resize(self, size: Size) -> None:
        """Set the size of the terminal, if there is one."""
        ...

    async def ended(self) -> int:
        """Wait for the session to end, and return the exit code, or 0 if it is unknown."""
        ...

    def hang_up(self) -> None:
        """Abort the session because the client has disconnected."""
        ...


class CannotStart(Exception):
    """A container cannot start. `reason` becomes the reason of its `waiting` state."""

    def __init__(self, reason: str, message: str) -> None:
        super().__init__(message)
        self.reason = reason
        self.message = message


class Runtime(Protocol):
    """Manages the containers of this node."""

    @property
    def limits_processes(self) -> bool:
        """Whether containers that are host processes get cgroups."""
        ...

    def runs(self, pod_uid: str = "") -> Sequence[Run]:
        """Return the latest run of each container of a pod, or of all pods."""
        ...

    def sandbox(self, pod_uid: str) -> Sandbox | None:
        """Return a pod's sandbox; None if it has had none since the node was last started."""
        ...

    def create_sandbox(self, pod_uid: str, pod_ip: str) -> Sandbox:
        """Record a sandbox with a new ID, in place of the pod's last one."""
        ...

    def usage(self) -> Mapping[Run, Usage]:
        """Measure all running containers."""
        ...

    def start(self, container: ContainerId, config: ContainerConfig) -> None:
        """Start a run. Idempotent.

        Raises:
            CannotStart: the executable is missing or cannot be run.
        """
        ...

    def signal(self, container: ContainerId, number: int) -> None:
        """Send a signal to a run's main process, if it is still running.

        SIGKILL goes to all its processes.
        """
        ...

    async def resize(self, container: ContainerId, resources: JsonObject) -> str | None:
        """Change a running container's limits. Return an error message, or None on success."""
        ...

    async def execute(
        self, container: ContainerId, command: Sequence[str], timeout_s: float
    ) -> tuple[int, str]:
        """Run a command in a container, and return its exit code and truncated output.

        Raises:
            CannotStart: the runtime could not start the command.
        """
        ...

    async def command(
        self, container: ContainerId, argv: Sequence[str], *, stdin: bool, tty: bool
    ) -> Session | None:
        """Start an exec session in a container; None if the container has exited."""
        ...

    async def attach(self, container: ContainerId) -> Session | None:
        """Attach to a container's stdio; None if the container has exited."""
        ...

    def forget(self, pod_uid: str) -> None:
        """Remove all files of a pod, whose containers must have exited."""
        ...

    def directory(self, pod_uid: str) -> Path:
        """Return a pod's directory, creating it if necessary."""
        ...

    def log_path(self, container: ContainerId) -> Path:
        """Return the path of a run's log, which is in the CRI log format."""
        ...
