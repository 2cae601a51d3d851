"""The errors of locks, semaphores, elections, gates and barriers."""

from kvstore.base.errors import KvstoreError


class LockLost(KvstoreError):
    """The lease expired or was revoked, or the key was deleted, while holding or waiting."""


class WaitTimeout(KvstoreError, TimeoutError):
    """What the caller waited for did not happen within its timeout."""


class WaitCanceled(KvstoreError):
    """`cancel` ended the wait. The caller has left the queue."""


class RecipeConflict(KvstoreError):
    """The name is in use with another limit or number of parties, or by another kind of recipe."""
