"""The port to containers: start, stop, inspect. The adapter decides what a container is."""

from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass, field
from enum import Enum, IntEnum
from pathlib import Path
from typing import NamedTuple, Protocol


class ContainerId(NamedTuple):
    """One run of one container of one pod; `attempt` counts its restarts."""

    pod_uid: str
    name: str
    attempt: int

    def __str__(self) -> str:
        return f"process://{self.pod_uid}.{self.name}.{self.attempt}"


UNKNOWN_EXIT_CODE = 137
UNKNOWN_END = "The container could not be located when the pod was terminated"
"""The message for a container whose end was not recorded."""


class Phase(Enum):
    """The state of a run."""

    STARTING = "starting"
    RUNNING = "running"
    EXITED = "exited"


@dataclass(frozen=True, slots=True)
class Run:
    """The state of one run. Times are in seconds since 1970; 0 if it has not happened."""

    id: ContainerId
    phase: Phase
    started_at: float = 0.0
    finished_at: float = 0.0
    exit_code: int = 0
    signal: int = 0
    reason: str = ""
    message: str = ""
    image: str = ""
    """What it was started from; empty if a release before this field has started it."""


@dataclass(frozen=True, slots=True)
class ContainerConfig:
    """The configuration of a run, complete before it starts."""

    argv: Sequence[str]
    env: Mapping[str, str]
    working_directory: str
    image: str = ""
    mounts: Mapping[str, str] = field(default_factory=dict)
    """By path in the container: the directory or file that it sees there."""
    read_only: Sequence[str] = ()
    """The paths among these that are read-only."""
    own_directories: Sequence[str] = ()
    """Where it has an empty directory of its own, unless something is mounted there."""
    has_user_namespace: bool = False
    """Whether its mounts are made in a user namespace, because the kubelet has no privileges."""
    has_fixed_root: bool = False
    """Whether it can write only to its volumes, /dev, /proc and /sys."""
    gains_nothing: bool = False
    """Whether its programs cannot gain privileges (no_new_privs)."""
    capabilities: Sequence[int] | None = None
    """The rights of root that its processes may have, by the kernel's numbers; None: all."""
    kernel_settings: Mapping[str, str] = field(default_factory=dict)
    """Settings of the kernel for its network and its shared memory, by name (`net.ipv4.x`)."""
    identity: Sequence[int] = ()
    """User, group and further groups; empty: those of the kubelet."""
    log: str = ""
    termination_log: str = ""
    """The file for its message why it ended; empty: it has none."""
    log_explains: bool = False
    """Whether the end of its log is the message, if it failed and that file is empty."""
    memory_bytes_max: int = 0
    """0 for no limit."""
    cpu_milli_max: int = 0
    """Thousandths of a processor; 0 for no limit."""
    stdin: bool = False
    """Whether attached clients can send it input; otherwise it has no input."""
    stdin_once: bool = False
    """Whether its input ends when the first attached client leaves."""
    tty: bool = False
    """Whether it has a terminal."""
    hostname: str = ""
    """Its host name; empty: this machine's."""
    network: str = ""
    """The file of its network namespace; empty: this machine's network."""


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


class Conversation(Protocol):
    """Input and output of a container, or of a command beside it."""

    async def copy_output(self, sink: Sink) -> None:
        """Pass on all output until its end."""
        ...

    async def write(self, data: bytes) -> None:
        """Send input; it is lost if nothing reads it."""
        ...

    async def end_input(self) -> None:
        """End the input."""
        ...

    def resize(self, size: Size) -> None:
        """Set the size of the terminal, if there is one."""
        ...

    async def ended(self) -> int:
        """Wait for the end; return the exit code, or 0 if it is unknown."""
        ...

    def hang_up(self) -> None:
        """Stop, because the client has gone."""
        ...


class CannotStart(Exception):
    """A container cannot be run; `reason` is the word for its status."""

    def __init__(self, reason: str, message: str) -> None:
        super().__init__(message)
        self.reason = reason
        self.message = message


class Runtime(Protocol):
    """Containers of this node."""

    def runs(self, pod_uid: str = "") -> Sequence[Run]:
        """Return the latest run of each container of a pod, or of all pods."""
        ...

    def start(self, container: ContainerId, config: ContainerConfig) -> None:
        """Start a run, unless it was started before.

        Raises:
            CannotStart: the program is missing, or cannot be run.
        """
        ...

    def signal(self, container: ContainerId, number: int) -> None:
        """Send a signal to the first process of a run, if it still runs.

        SIGKILL ends all of them.
        """
        ...

    async def execute(
        self, container: ContainerId, command: Sequence[str], timeout_s: float
    ) -> tuple[int, str]:
        """Run a command beside a run; return its exit code and the beginning of its output."""
        ...

    async def command(
        self, container: ContainerId, argv: Sequence[str], *, hears: bool, tty: bool
    ) -> Conversation | None:
        """Start an interactive command beside a run; None if the run has ended."""
        ...

    async def attach(self, container: ContainerId) -> Conversation | None:
        """Attach to a run itself; None if it has ended."""
        ...

    def forget(self, pod_uid: str) -> None:
        """Remove all files of a pod, whose containers must have ended."""
        ...

    def directory(self, pod_uid: str) -> Path:
        """Return the directory of a pod's files, which exists."""
        ...

    def log_path(self, container: ContainerId) -> Path:
        """Return where the output of a run is, in the CRI's log format."""
        ...
