"""What the workers do, and where. A recipe's keys are under its name."""

from enum import StrEnum

TTL_S = 2
PERMITS = 2
PARTIES = 3
ACCOUNT_PREFIX = "transact/account"
ACCOUNTS = tuple(f"{ACCOUNT_PREFIX}{number}" for number in range(4))
"""A missing account has the balance 0, so all of them sum to 0."""
RECEIPT_KEY = "transact/receipt"
"""Every transfer writes its ID here."""
ACKNOWLEDGED_KEY = "acknowledged"
"""Every acknowledgment writes the IDs of the item and of the delivery here."""
FENCED_PREFIX = "fenced/"
"""Holders write their tokens to this prefix plus the recipe's name."""
TRANSIENT_PREFIXES = (
    *("lock/", "read_write_lock/", "semaphore/", "election/", "gate/", "barrier/"),
    *("queue/items/", "queue/claims/", "queue/tries/", "queue/waiters/"),
)
"""The prefixes under which no key may be left."""
UNEXPECTED = "unexpected "
"""The prefix of an operation's error if the recipe does not document it."""


class Action(StrEnum):
    """The kinds of operations of the workers. Each worker repeats one."""

    OBSERVE = "election.observe"
    LEAD = "election.lead"
    LOCK = "lock.hold"
    READ = "read_write_lock.read"
    WRITE = "read_write_lock.write"
    PERMIT = "semaphore.hold"
    CLOSE_GATE = "gate.hold"
    WAIT_AT_GATE = "gate.wait"
    MEET = "barrier.wait"
    PRODUCE = "queue.put"
    CONSUME = "queue.get"
    ADD = "counter.add"
    TRANSFER = "transact.transfer"
    CHANGE = "cache.write"
    FOLLOW = "cache.follow"

    @property
    def recipe(self) -> str:
        """The name of the recipe."""
        return self.partition(".")[0]


class Control(StrEnum):
    """The kinds of operations of the process that runs the workload."""

    REVOKE = "control.revoke"
    HEAL = "control.heal"
    """Returns when all faults have ended. Its arguments list the workers."""
    INSPECT = "control.inspect"
    """Reads what is left in the store once the workers have stopped."""


def uses_asyncio(process: int) -> bool:
    """Return whether the process with this number uses the asyncio client."""
    return process % 2 == 1


def process_name(process: int) -> str:
    """Name a process of workers."""
    return f"workers{process}"


def worker_name(process: int, action: Action) -> str:
    """Name a worker after its action, its client and its process."""
    return f"{action} {'asyncio' if uses_asyncio(process) else 'blocking'} {process}"
