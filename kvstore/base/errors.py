"""The error hierarchy, which has five branches.

    KvstoreError
    ├─ RequestRefused   nothing changed; carries the gRPC code and etcd's exact message
    ├─ Unavailable      nothing changed; safe to retry
    ├─ OutcomeUnknown   may have taken effect; only the caller knows if a retry is safe
    ├─ ProtocolError    a peer or client violated the protocol; its connection is closed
    └─ MemberFailed     this member must stop, and leaves its data as it is for diagnosis

Clients match on the messages (Go's rpctypes maps errors by description), so they are etcd's own.
"""

from enum import IntEnum


class Code(IntEnum):
    """gRPC status codes."""

    OK = 0
    CANCELLED = 1
    UNKNOWN = 2
    INVALID_ARGUMENT = 3
    DEADLINE_EXCEEDED = 4
    NOT_FOUND = 5
    ALREADY_EXISTS = 6
    PERMISSION_DENIED = 7
    RESOURCE_EXHAUSTED = 8
    FAILED_PRECONDITION = 9
    ABORTED = 10
    OUT_OF_RANGE = 11
    UNIMPLEMENTED = 12
    INTERNAL = 13
    UNAVAILABLE = 14
    DATA_LOSS = 15
    UNAUTHENTICATED = 16


class KvstoreError(Exception):
    """Base class of all errors that kvstore raises deliberately."""

    def __reduce__(self) -> tuple[object, ...]:
        """Copy or pickle the error without its constructor, whose arguments are not `args`."""
        return _restored, (type(self), self.args), vars(self)


def _restored(kind: type[KvstoreError], arguments: tuple[object, ...]) -> KvstoreError:
    error = kind.__new__(kind)
    error.args = arguments
    return error


class RpcError(KvstoreError):
    """An error that reaches the client as a gRPC status with `code` and `message`."""

    code: Code = Code.UNKNOWN
    message: str = "etcdserver: unknown error"

    def __init__(self, detail: str = "") -> None:
        super().__init__(f"{self.message} ({detail})" if detail else self.message)


class RequestRefused(RpcError):
    """The request was rejected, and changed nothing on any member."""


class Unavailable(RpcError):
    """The request changed nothing, and may succeed if it is retried."""

    code = Code.UNAVAILABLE


class OutcomeUnknown(RpcError):
    """The request may or may not take effect, now or later."""

    code = Code.UNAVAILABLE


class ProtocolError(KvstoreError):
    """The remote side violated a protocol."""


class MemberFailed(KvstoreError):
    """This member must stop, because continuing could violate a guarantee."""


# --- RequestRefused: validation -------------------------------------------------------------------


class KeyNotProvided(RequestRefused):
    code = Code.INVALID_ARGUMENT
    message = "etcdserver: key is not provided"


class KeyNotFound(RequestRefused):
    code = Code.INVALID_ARGUMENT
    message = "etcdserver: key not found"


class ValueProvided(RequestRefused):
    code = Code.INVALID_ARGUMENT
    message = "etcdserver: value is provided"


class LeaseProvided(RequestRefused):
    code = Code.INVALID_ARGUMENT
    message = "etcdserver: lease is provided"


class TooManyOperations(RequestRefused):
    code = Code.INVALID_ARGUMENT
    message = "etcdserver: too many operations in txn request"


class DuplicateKey(RequestRefused):
    code = Code.INVALID_ARGUMENT
    message = "etcdserver: duplicate key given in txn request"


class InvalidClientApiVersion(RequestRefused):
    code = Code.INVALID_ARGUMENT
    message = "etcdserver: invalid client api version"


class InvalidSortOption(RequestRefused):
    code = Code.INVALID_ARGUMENT
    message = "etcdserver: invalid sort option"


class RequestTooLarge(RequestRefused):
    code = Code.INVALID_ARGUMENT
    message = "etcdserver: request is too large"


class TooManyTimes(RequestRefused):
    code = Code.INVALID_ARGUMENT
    message = "kvstore: too many moments and revisions in one request: ask for at most 1000"


class TooManyChanges(RequestRefused):
    code = Code.INVALID_ARGUMENT
    message = "kvstore: too many changes in one request: ask for the authors of at most 1000"


class WrongDowngradeFormat(RequestRefused):
    code = Code.INVALID_ARGUMENT
    message = "etcdserver: wrong downgrade target version format"


class UnknownMethod(RequestRefused):
    code = Code.UNKNOWN
    message = "etcdserver: unknown method"


class VersionNotRaised(RequestRefused):
    """The cluster version cannot rise; the message says what prevents it."""

    code = Code.FAILED_PRECONDITION
    message = "kvstore: the cluster version cannot rise"

    def __init__(self, detail: str = "") -> None:
        if detail:
            self.message = f"{self.message}: {detail}"
        super().__init__()


class InvalidDowngradeTarget(RequestRefused):
    code = Code.INVALID_ARGUMENT
    message = "etcdserver: invalid downgrade target version"


class InvalidRequest(RequestRefused):
    """The request does not parse as the RPC's protobuf message."""

    code = Code.INTERNAL
    message = "grpc: error unmarshalling request"


class InvalidMessage(InvalidRequest):
    """A message within a stream does not parse; the text is grpc-go's."""

    message = "grpc: failed to unmarshal the received message"


# --- RequestRefused: the keyspace -----------------------------------------------------------------


class Compacted(RequestRefused):
    """The requested revision is older than the last compaction."""

    code = Code.OUT_OF_RANGE
    message = "etcdserver: mvcc: required revision has been compacted"

    def __init__(self, compact_revision: int = 0) -> None:
        super().__init__(f"{compact_revision=}" if compact_revision else "")
        self.compact_revision = compact_revision
        """The oldest revision that remains; 0 if unknown. Servers report it only to watches."""


class FutureRevision(RequestRefused):
    code = Code.OUT_OF_RANGE
    message = "etcdserver: mvcc: required revision is a future revision"


class SpaceExceeded(RequestRefused):
    code = Code.RESOURCE_EXHAUSTED
    message = "etcdserver: mvcc: database space exceeded"


class Corrupt(RequestRefused):
    code = Code.DATA_LOSS
    message = "etcdserver: corrupt cluster"


class Standby(RequestRefused):
    code = Code.FAILED_PRECONDITION
    message = "kvstore: this cluster is a standby until `kvstore migrate --take-over`"


class NotStandby(RequestRefused):
    code = Code.FAILED_PRECONDITION
    message = "kvstore: this cluster is no longer a standby"


class MigrationReplaced(RequestRefused):
    code = Code.FAILED_PRECONDITION
    message = "kvstore: another `kvstore migrate` has replaced this one"


# --- RequestRefused: leases -----------------------------------------------------------------------


class LeaseNotFound(RequestRefused):
    code = Code.NOT_FOUND
    message = "etcdserver: requested lease not found"


class LeaseExists(RequestRefused):
    code = Code.FAILED_PRECONDITION
    message = "etcdserver: lease already exists"


class LeaseTtlTooLarge(RequestRefused):
    code = Code.OUT_OF_RANGE
    message = "etcdserver: too large lease TTL"


class NotPrimaryLessor(RequestRefused):
    code = Code.UNKNOWN
    message = "not a primary lessor"


# --- RequestRefused: authentication ---------------------------------------------------------------


class RootUserMissing(RequestRefused):
    code = Code.FAILED_PRECONDITION
    message = "etcdserver: root user does not exist"


class RootRoleMissing(RequestRefused):
    code = Code.FAILED_PRECONDITION
    message = "etcdserver: root user does not have root role"


class UserExists(RequestRefused):
    code = Code.FAILED_PRECONDITION
    message = "etcdserver: user name already exists"


class UserNameEmpty(RequestRefused):
    """A user management request has no user name, or the caller is not authenticated."""

    code = Code.INVALID_ARGUMENT
    message = "etcdserver: user name is empty"


class UserNotFound(RequestRefused):
    code = Code.FAILED_PRECONDITION
    message = "etcdserver: user name not found"


class RoleExists(RequestRefused):
    code = Code.FAILED_PRECONDITION
    message = "etcdserver: role name already exists"


class RoleNotFound(RequestRefused):
    code = Code.FAILED_PRECONDITION
    message = "etcdserver: role name not found"


class RoleNameEmpty(RequestRefused):
    code = Code.INVALID_ARGUMENT
    message = "etcdserver: role name is empty"


class AuthenticationFailed(RequestRefused):
    code = Code.INVALID_ARGUMENT
    message = "etcdserver: authentication failed, invalid user ID or password"


class NoPasswordUser(RequestRefused):
    """A password was given for a passwordless user; etcd has no specific status code for this."""

    code = Code.UNKNOWN
    message = "auth: authentication failed, password was given for no password user"


class PermissionNotGiven(RequestRefused):
    code = Code.INVALID_ARGUMENT
    message = "etcdserver: permission not given"


class PermissionDenied(RequestRefused):
    code = Code.PERMISSION_DENIED
    message = "etcdserver: permission denied"


class RoleNotGranted(RequestRefused):
    code = Code.FAILED_PRECONDITION
    message = "etcdserver: role is not granted to the user"


class PermissionNotGranted(RequestRefused):
    code = Code.FAILED_PRECONDITION
    message = "etcdserver: permission is not granted to the role"


class AuthNotEnabled(RequestRefused):
    code = Code.FAILED_PRECONDITION
    message = "etcdserver: authentication is not enabled"


class InvalidAuthToken(RequestRefused):
    code = Code.UNAUTHENTICATED
    message = "etcdserver: invalid auth token"


class InvalidAuthManagement(RequestRefused):
    code = Code.INVALID_ARGUMENT
    message = "etcdserver: invalid auth management"


class AuthRevisionOld(RequestRefused):
    """The caller authenticated before users or roles changed, and should authenticate again."""

    code = Code.INVALID_ARGUMENT
    message = "etcdserver: revision of auth store is old"


class TokensNotIssued(RequestRefused):
    """This member has only a public key, so it can verify tokens but not issue them."""

    code = Code.UNKNOWN
    message = "auth: token signing attempted with verify-only key"


class PasswordRefused(RequestRefused):
    """bcrypt rejected the password; the message is bcrypt's."""

    code = Code.UNKNOWN

    def __init__(self, message: str) -> None:
        self.message = message
        super().__init__()


# --- RequestRefused: the cluster ------------------------------------------------------------------


class NotLeader(RequestRefused):
    code = Code.FAILED_PRECONDITION
    message = "etcdserver: not leader"


class LearnerRefused(RequestRefused):
    code = Code.FAILED_PRECONDITION
    message = "etcdserver: rpc not supported for learner"


class MemberNotFound(RequestRefused):
    code = Code.NOT_FOUND
    message = "etcdserver: member not found"


class MemberExists(RequestRefused):
    code = Code.FAILED_PRECONDITION
    message = "etcdserver: member ID already exist"


class PeerUrlExists(RequestRefused):
    code = Code.FAILED_PRECONDITION
    message = "etcdserver: Peer URLs already exists"


class BadMemberUrls(RequestRefused):
    code = Code.INVALID_ARGUMENT
    message = "etcdserver: given member URLs are invalid"


class NotEnoughStartedMembers(RequestRefused):
    """etcd sends this error with code Unknown, and clients match on the message."""

    code = Code.UNKNOWN
    message = "etcdserver: re-configuration failed due to not enough started members"


class MemberNotLearner(RequestRefused):
    code = Code.FAILED_PRECONDITION
    message = "etcdserver: can only promote a learner member"


class LearnerNotReady(RequestRefused):
    code = Code.FAILED_PRECONDITION
    message = "etcdserver: can only promote a learner member which is in sync with leader"


class TooManyLearners(RequestRefused):
    code = Code.FAILED_PRECONDITION
    message = "etcdserver: too many learner members in cluster"


class TooManyReadReplicas(RequestRefused):
    code = Code.FAILED_PRECONDITION
    message = "kvstore: too many read replicas in the cluster: remove those that are gone"


class MemberNotVoter(RequestRefused):
    code = Code.FAILED_PRECONDITION
    message = "kvstore: can only demote a voting member"


class UnknownRequestId(RequestRefused):
    """This copy of a write was not applied. An earlier one may have been."""

    code = Code.FAILED_PRECONDITION
    message = "kvstore: the request ID is too old, from before a restore, or not this user's"


class ClusterVersionTooLow(RequestRefused):
    code = Code.FAILED_PRECONDITION
    message = (
        "kvstore: read replicas need cluster version 4: upgrade and start every member, then run "
        "`kvstorectl cluster-version raise`"
    )


class RateLimitsUnavailable(ClusterVersionTooLow):
    message = ClusterVersionTooLow.message.replace("read replicas", "rate limits")


class RootNotLimited(RequestRefused):
    code = Code.FAILED_PRECONDITION
    message = "kvstore: a user with the role root is never limited: give it a narrower role first"


class InvalidCap(RequestRefused):
    code = Code.INVALID_ARGUMENT
    message = (
        "kvstore: a cap is on a user's leases and watchers, "
        "or on the keys and bytes under a prefix of at most 256 bytes"
    )


class TooManyCaps(RequestRefused):
    code = Code.FAILED_PRECONDITION
    message = "kvstore: at most 1024 prefixes can have a cap: remove one first"


class CapExceeded(RequestRefused):
    """A user or a prefix would hold more than its cap, which the message goes on to name."""

    code = Code.RESOURCE_EXHAUSTED
    message = "kvstore: cap exceeded"

    def __init__(self, message: str = message) -> None:
        self.message = message
        super().__init__()

    @classmethod
    def of(cls, kind: str, name: bytes, maximum: str) -> "CapExceeded":
        """Return the error for a user or a prefix, in ASCII and short enough for a receipt."""
        quoted = repr(name)[1:]
        shown = quoted[:100] + ("..." if quoted[100:] else "")
        step = "free some, or raise it with `kvstorectl limit cap`"
        return cls(f"{cls.message}: {kind} {shown} may have {maximum}: {step}")


class BadLeaderTransferee(RequestRefused):
    code = Code.FAILED_PRECONDITION
    message = "etcdserver: bad leader transferee"


class TooManyRequests(RequestRefused):
    """Back-pressure. etcd sends this error with code Unknown, and clients match on the message."""

    code = Code.UNKNOWN
    message = "etcdserver: too many requests"


class RateLimited(TooManyRequests):
    """A user is over its limit. Clients raise `TooManyRequests`; the code is for generic ones."""

    code = Code.RESOURCE_EXHAUSTED


class Unimplemented(RequestRefused):
    """The RPC is unknown, or kvstore does not implement it."""

    code = Code.UNIMPLEMENTED

    def __init__(self, message: str) -> None:
        self.message = message
        super().__init__()


# --- Unavailable ----------------------------------------------------------------------------------


class NoLeader(Unavailable):
    message = "etcdserver: no leader"


class Unhealthy(Unavailable):
    """A membership change now could cost the cluster its quorum."""

    message = "etcdserver: unhealthy cluster"


class Stopped(Unavailable):
    message = "etcdserver: server stopped"


class MemberNotReady(Unavailable):
    message = "there is no connection available: the member has not caught up with a leader"


class MemberRecovering(Unavailable):
    """The prefix tells our client that nothing was executed, and `kvstorectl` shows the rest."""

    message = (
        "there is no connection available; last error: the member started without data, and has "
        "not caught up with its cluster yet"
    )


class ReadTimedOut(Unavailable):
    """A linearizable read did not get its read index in time."""

    message = "etcdserver: request timed out"


class ReadLeaderChanged(Unavailable):
    message = "etcdserver: leader changed"


class ApplyTooSlow(Unavailable):
    message = "etcdserver: request timed out, waiting for the applied index took too long"


# --- OutcomeUnknown -------------------------------------------------------------------------------


class ResultUnavailable(OutcomeUnknown):
    code = Code.ABORTED
    message = "kvstore: the write was applied, but its result is no longer available"


class ProposalTimedOut(OutcomeUnknown):
    message = "etcdserver: request timed out"


class ProposalLeaderLost(OutcomeUnknown):
    message = "etcdserver: request timed out, possibly due to previous leader failure"


class ProposalConnectionLost(OutcomeUnknown):
    message = "etcdserver: request timed out, possibly due to connection lost"


class RequestFailed(OutcomeUnknown):
    """An internal error occurred while serving the request; the member's log has the details."""

    code = Code.INTERNAL
    message = "etcdserver: this request failed in the server, whose log says why"


class RequestHitDamage(RequestFailed):
    """The request found damaged data, so the member stops. Another one can serve it."""

    code = Code.UNAVAILABLE
    message = "etcdserver: this member has found damage in its data, and stops"


class TransferTimedOut(OutcomeUnknown):
    """Leadership transfer did not finish in time. etcd sends this error with code Unknown."""

    code = Code.UNKNOWN
    message = "etcdserver: request timed out, leader transfer took too long"


# --- MemberFailed ---------------------------------------------------------------------------------


class WalFailed(MemberFailed):
    """A write or sync of the write-ahead log failed; it is never retried."""


class DiskSpaceLost(MemberFailed):
    """The disk ran out of space for a WAL record, although a check had just found enough.

    It is unknown how much reached the disk, so the member restarts from its last checkpoint.
    """


class CorruptWal(MemberFailed):
    """The write-ahead log is damaged in a part that was already durable."""


class CorruptKeyspace(MemberFailed):
    """The keyspace on disk is inconsistent with itself or with the log."""


class KeyspaceDamaged(CorruptKeyspace):
    """A checksum has revealed damage. The message names the file, the cause and the next step."""


class KeyspaceUnreadable(CorruptKeyspace):
    """The disk failed several reads of a page. Unlike damage, that may pass."""


class LogBehindKeyspace(CorruptKeyspace):
    """The keyspace has entries that the log lacks, so the log has lost its end."""


class LogEndLost(MemberFailed):
    """The log of a cluster's only voter lacks entries that it has applied."""


class Diverged(MemberFailed):
    """A leader contradicts an entry that this member knows to be committed."""


class WrongDataDirectory(MemberFailed):
    """The data directory belongs to another member, cluster or format version."""


class ForeignDataDirectory(WrongDataDirectory):
    """The data is of another history or program. Only the operator knows what is wanted."""


class HistoryAbandoned(ForeignDataDirectory):
    """Another history has prevailed over this one, which could still have a quorum."""


class DamagedDataDirectory(WrongDataDirectory):
    """The data directory has lost its log, or its identity is unreadable."""


class DataLost(MemberFailed):
    """The cluster knows that this member once had data that its directory lacks."""


class BirthRefused(DataLost):
    """A peer knows this member's ID with another data directory."""


class DiskEmptied(DataLost):
    """Like `BirthRefused`, but this directory has no entries, so the peer must be right."""


class LogRolledBack(DataLost):
    """The log lacks entries that this member has acknowledged to the leader."""


class ReplicaDiffers(DataLost):
    """A majority of the voters has other data than this read replica, at the same log index."""


class MemberTooOld(MemberFailed):
    """The cluster version is newer than this member supports."""


class MemberRemoved(MemberFailed):
    """This member was permanently removed from its cluster, and stops."""


class MemberLeft(MemberRemoved):
    """The member has asked for its removal, or was removed while it served."""


class MemberSuperseded(MemberRemoved):
    """A peer has removed most of the voters, which could still form a cluster of their own."""


class MemberReplaced(MemberFailed):
    """Another data directory has taken this member's place, so the machine is still needed."""


class PeersDisagree(MemberFailed):
    """The lists, the certificates or the clusters of the nodes in `--peers` do not match."""


class DuplicateMember(MemberFailed):
    """This process has a member's data or flags, but that member's peer URL leads elsewhere."""


class StorageFull(KvstoreError):
    """The filesystem does not have the space for the next write; nothing was written."""


class CheckpointPending(StorageFull):
    """The write has to wait for the space that the next checkpoint releases."""
