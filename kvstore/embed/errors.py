"""The exceptions of an embedded member."""

from kvstore.base.errors import KvstoreError


class StartFailed(KvstoreError):
    """The member did not start, and its data is as it was. The message names the cause."""


class InvalidOptions(StartFailed, ValueError):
    """An argument or a flag is invalid."""


class OptionsConflict(StartFailed):
    """Another process already runs the member of this directory with other options."""


class WrongDirectory(StartFailed):
    """The directory belongs to another cluster, another member or another program."""


class PeersDiffer(StartFailed):
    """The founding nodes were given different `peers`, or the peers are of different clusters."""


class UntrustedPeers(StartFailed):
    """The peers have another secret, or certificates from another CA."""


class AddressInUse(StartFailed):
    """Another process listens on `address` or `client_address`."""


class DiskFull(StartFailed):
    """The disk has no space for the member to start."""


class StartTimeout(StartFailed, TimeoutError):
    """The member was not ready in time. The message says for whom it was waiting."""


class LeaveFailed(KvstoreError):
    """The node's removal from the cluster was refused, or not confirmed in time."""


class NodeClosed(KvstoreError, RuntimeError):
    """The node is closed, or has not been started."""
