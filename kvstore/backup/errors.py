"""The errors of continuous backup. Each message names the file or target, and the cause."""

from kvstore.base.errors import KvstoreError


class BackupError(KvstoreError):
    """Base class of the errors below."""


class TargetFailed(BackupError):
    """The target is unreachable or full, or denies access. A retry may succeed."""


class TargetUnavailable(TargetFailed):
    """The target is throttling, has an internal error, or did not respond. That often passes."""


class BadPiece(BackupError):
    """A piece is missing, damaged, or belongs elsewhere."""


class WrongKey(BackupError):
    """A piece is intact, but was not written with the key that was given."""


class NotRestorable(BackupError):
    """The backup does not hold the requested state, or holds several candidates."""
