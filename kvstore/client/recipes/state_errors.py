"""The errors of transactions, work queues and caches."""

from kvstore.base.errors import KvstoreError


class ConditionFailed(KvstoreError):
    """One of the `conditions` of `transact` does not hold. Nothing was written."""


class ClaimLost(KvstoreError):
    """The job was not acknowledged, because its claim had ended. The item is delivered again."""


class CacheFailed(KvstoreError):
    """The cache does not follow the store, so it cannot be read. `__cause__` has any error."""
