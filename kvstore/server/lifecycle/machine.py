"""The state machine of a member's process. No I/O. ARCHITECTURE.md has the diagram."""

from collections.abc import Mapping
from enum import Enum, auto
from typing import Final

from kvstore.base.errors import DiskSpaceLost, MemberLeft, MemberRemoved, StorageFull
from kvstore.base.full_disk import is_full
from kvstore.base.phase import Phase
from kvstore.server.lifecycle.requester import REPAIRABLE


class Event(Enum):
    """What can happen to a process."""

    # How a step ends:
    DONE = auto()
    UNPLACED = auto()
    """With --peers, the directory is empty or new to its list."""
    DATA_UNUSABLE = auto()
    NO_SPACE = auto()
    FAILED = auto()

    # What is seen of a running member, again at each tick:
    DOUBTED = auto()
    EMPTY = auto()
    BEHIND = auto()
    CURRENT = auto()

    PUBLISHED = auto()
    """The cluster has applied this run's attributes, and the member has all earlier writes."""
    SIGNALED = auto()


class Action(Enum):
    """What to do upon a transition. The first five begin a step, which ends with an event."""

    INSPECT = auto()
    SURVEY = auto()
    REPAIR = auto()
    WAIT_FOR_SPACE = auto()
    RUN = auto()
    EXIT = auto()

    ANNOUNCE = auto()
    DRAIN = auto()
    CANCEL = auto()
    NOTHING = auto()


Transition = tuple[Phase, Action]

_INSPECT: Final = (Phase.INSPECTING, Action.INSPECT)
_EXIT: Final = (Phase.STOPPED, Action.EXIT)
_ENDINGS: Final = (Event.DONE, Event.UNPLACED, Event.DATA_UNUSABLE, Event.NO_SPACE, Event.FAILED)
_STOPPING: Final = dict.fromkeys(_ENDINGS, _EXIT)
_IDLE: Final = _STOPPING | {
    Event.DONE: _INSPECT,
    Event.DATA_UNUSABLE: (Phase.REPAIRING, Action.REPAIR),
    Event.NO_SPACE: (Phase.DISK_FULL, Action.WAIT_FOR_SPACE),
    Event.SIGNALED: (Phase.STOPPING, Action.CANCEL),
}
_RUNNING: Final = _IDLE | {Event.DONE: _EXIT, Event.SIGNALED: (Phase.STOPPING, Action.DRAIN)}
_JOINING: Final = _RUNNING | {
    Event.DOUBTED: (Phase.SUSPECT, Action.NOTHING),
    Event.EMPTY: (Phase.RECOVERING, Action.NOTHING),
    Event.BEHIND: (Phase.CATCHING_UP, Action.NOTHING),
    Event.CURRENT: (Phase.CATCHING_UP, Action.NOTHING),
    Event.PUBLISHED: (Phase.SERVING, Action.ANNOUNCE),
}
_TRANSITIONS: Final[Mapping[Phase, Mapping[Event, Transition]]] = {
    Phase.INSPECTING: _IDLE
    | {Event.DONE: (Phase.OPENING, Action.RUN), Event.UNPLACED: (Phase.SURVEYING, Action.SURVEY)},
    Phase.SURVEYING: _IDLE,
    Phase.REPAIRING: _IDLE | {Event.DATA_UNUSABLE: _EXIT},
    Phase.DISK_FULL: _IDLE,
    Phase.OPENING: _JOINING | {Event.SIGNALED: _IDLE[Event.SIGNALED]},
    Phase.SUSPECT: _JOINING,
    Phase.RECOVERING: _JOINING,
    Phase.CATCHING_UP: _JOINING,
    Phase.SERVING: _RUNNING | {Event.BEHIND: (Phase.DEGRADED, Action.NOTHING)},
    Phase.DEGRADED: _RUNNING | {Event.CURRENT: (Phase.SERVING, Action.NOTHING)},
    Phase.STOPPING: _STOPPING,
    Phase.STOPPED: {},
}


def transition(phase: Phase, event: Event) -> Transition:
    """Return the next phase, and what to do."""
    return _TRANSITIONS[phase].get(event, (phase, Action.NOTHING))


def event_of(failure: Exception, *, rejoins: bool) -> Event:
    """Return how a step has ended. `rejoins`: a member that was removed while away joins anew."""
    was_away = isinstance(failure, MemberRemoved) and not isinstance(failure, MemberLeft)
    if isinstance(failure, REPAIRABLE) or (was_away and rejoins):
        return Event.DATA_UNUSABLE
    is_refused_write = isinstance(failure, OSError) and is_full(failure)
    if is_refused_write or isinstance(failure, DiskSpaceLost | StorageFull):
        return Event.NO_SPACE
    return Event.FAILED
