"""History and cluster administration for the asyncio client."""

from collections.abc import AsyncGenerator, AsyncIterator, Iterable, Sequence
from dataclasses import replace
from datetime import datetime

from kvstore.base.errors import NoLeader, NotLeader
from kvstore.client import admin_calls, async_history, calls, values
from kvstore.client.admin_values import (
    Access,
    AuthStatus,
    Membership,
    PrefixCap,
    RateLimit,
    Role,
    User,
    UserCap,
)
from kvstore.client.async_keyspace import AsyncKeyspace, result_of
from kvstore.client.async_recipe_client import for_recipes
from kvstore.client.client_load import TopClients, top_clients
from kvstore.client.keys import Keys, Text, encoded
from kvstore.client.past import Author, Change


class AsyncAdmin(AsyncKeyspace):
    """The methods of `AsyncClient` that read the history and administer a cluster.

    If authentication is enabled, changes to members, users and roles need the role `root`.
    """

    # --- history, which is imported on first use so that kvstorectl starts fast ---

    def history(
        self, keys: Keys, *, since: int = 0, until: int = 0
    ) -> AsyncGenerator[values.Event, None]:
        """Iterate over the past puts and deletions of keys, oldest first.

        Args:
            keys: one key or a range, as for `range`.
            since: the first revision to report. With 0, all that is left: after a compaction, that
                begins with the last put of each key that existed then.
            until: the last revision to report; 0 for the revision at which the iteration starts.

        Raises:
            Compacted: `since` or `until` has been compacted, or a compaction overtook it.
            FutureRevision: `until` is greater than the current revision.
        """
        return async_history.history(for_recipes(self), keys, since, until)

    def diff(self, keys: Keys, *, since: int, until: int = 0) -> AsyncGenerator[Change, None]:
        """Iterate over the keys whose values differ between two revisions, in key order.

        Args:
            keys: one key or a range, as for `range`.
            since: the revision of `Change.before`; 0 for the empty store.
            until: the revision of `Change.after`, which may be the earlier one; 0 for the latest.

        Raises:
            Compacted: one of the revisions has been compacted.
            FutureRevision: one of them is greater than the current revision.
        """
        return async_history.diff(self, keys, since, until)

    async def revision_at(self, time: datetime) -> int:
        """Return the revision that was current at a time. A naive `time` is local.

        Raises:
            TimeNotInHistory: `time` is before the first recorded time, or the last compaction.
            TimesNotRecorded: the server is etcd.
        """
        return await async_history.revision_at(self, time)

    async def revision_times(self, revisions: Iterable[int]) -> dict[int, datetime]:
        """Return when revisions were written, in UTC. Those with no recorded time are left out.

        Raises:
            TimesNotRecorded: the server is etcd.
        """
        return await async_history.revision_times(self, revisions)

    async def revision_authors(self, changes: Iterable[values.KeyValue]) -> dict[int, Author]:
        """Return who made changes, by `mod_revision`. Those with no known author are left out.

        Args:
            changes: the results of reads, or the `kv` of events, deletions included.

        Raises:
            PermissionDenied: the user may not read one of the keys.
            AuthorsNotRecorded: the server is etcd, or an older kvstore.
        """
        return await async_history.revision_authors(self, changes)

    # --- members ---

    async def member_list(self, *, linearizable: bool = True) -> tuple[values.ClusterMember, ...]:
        """Return the members of the cluster.

        Args:
            linearizable: if false, return the member's local list, which needs no quorum but may be
                stale.
        """
        return await result_of(self, calls.member_list(linearizable=linearizable))

    async def member_add(
        self, peer_urls: str | Sequence[str], *, learner: bool = False, read_replica: bool = False
    ) -> Membership:
        """Add a member, which can then be started. It is the result's `added`.

        Args:
            peer_urls: where the other members reach it, as a sequence or separated by commas.
            learner: add it without a vote, so that the quorum is unchanged until `member_promote`.
            read_replica: add it without a vote, to serve clients like a voter. Not in etcd.

        Raises:
            BadMemberUrls, PeerUrlExists: a URL is malformed, or belongs to another member.
            TooManyLearners, TooManyReadReplicas: the cluster has as many as it allows.
            ClusterVersionTooLow: the cluster version has no read replicas yet.
            NotEnoughStartedMembers, Unhealthy: the change could cost the cluster its quorum.
        """
        if learner and read_replica:
            raise ValueError("a member is either a learner or a read replica")
        if read_replica:
            return await result_of(self, admin_calls.read_replica_add(peer_urls))
        return await result_of(self, admin_calls.member_add(peer_urls, is_learner=learner))

    async def member_remove(self, member_id: int) -> Membership:
        """Remove a member permanently. Its process stops.

        Raises:
            MemberNotFound: there is no such member.
            NotEnoughStartedMembers, Unhealthy: the change could cost the cluster its quorum.
        """
        return await result_of(self, admin_calls.member_remove(member_id))

    async def member_update(self, member_id: int, peer_urls: str | Sequence[str]) -> Membership:
        """Replace a member's peer URLs.

        Raises:
            MemberNotFound: there is no such member.
            BadMemberUrls, PeerUrlExists: a URL is malformed, or belongs to another member.
        """
        return await result_of(self, admin_calls.member_update(member_id, peer_urls))

    async def member_promote(self, member_id: int) -> Membership:
        """Make a learner or a read replica a voting member.

        Raises:
            MemberNotFound, MemberNotLearner: there is no such learner or read replica.
            LearnerNotReady: it has not caught up yet; retry later.
        """
        return await result_of(self, admin_calls.member_promote(member_id))

    async def member_demote(self, member_id: int) -> Membership:
        """Make a voting member a read replica. A leader transfers the leadership first.

        Raises:
            MemberNotFound, MemberNotVoter: there is no such voter.
            TooManyReadReplicas, ClusterVersionTooLow: as for `member_add`.
            NotEnoughStartedMembers, Unhealthy: the change could cost the cluster its quorum.
        """
        return await result_of(self, admin_calls.member_demote(member_id))

    async def move_leader(self, member_id: int) -> None:
        """Transfer the leadership to a member, and wait until it leads.

        Only the leader can do that. Unless it is at the current endpoint, it is reached at the
        first client URL that it advertises.

        Raises:
            BadLeaderTransferee: there is no such voting member.
            NoLeader, NotLeader: there is no leader, or it changed meanwhile.
        """
        call = admin_calls.move_leader(member_id)
        try:
            await result_of(self, call)
        except NotLeader:
            leader = (await self.status()).leader
            members = await self.member_list(linearizable=False)
            urls = [url for peer in members if peer.member_id == leader for url in peer.client_urls]
            if not urls:
                raise NoLeader from None
            await result_of(self, replace(call, endpoint=urls[0]))

    # --- maintenance ---

    async def defragment(self, endpoint: str) -> None:
        """Return the free space in one member's database to its file system.

        This can take longer than the default timeout; see `within`.

        Args:
            endpoint: the member's address, such as one of its `client_urls`.
        """
        if not endpoint:
            raise ValueError("name the endpoint of the member to defragment")
        await result_of(self, replace(admin_calls.defragment(), endpoint=endpoint))

    async def snapshot(self) -> AsyncIterator[tuple[bytes, str]]:
        """Stream a backup from the current endpoint, without retry or failover.

        The backup is complete only if the iteration finishes without an error.

        Yields:
            The next chunk of the snapshot file, and the member's storage version.
        """
        async for message in self.__kvstore__.usable_connection().snapshot():
            yield message.blob, message.version

    async def status(self) -> values.MemberStatus:
        """Return the status of the member at the current endpoint."""
        return await result_of(self, calls.status())

    async def top_clients(self) -> TopClients:
        """Return the clients that cause the most load on all members, even without a quorum.

        Raises:
            PermissionDenied: authentication is enabled, and the user lacks the role `root`.
            RpcError: with the code `UNIMPLEMENTED`, from etcd and from older releases.
        """
        return await result_of(self, top_clients())

    async def hash_kv(self, revision: int = 0) -> values.KeyspaceHash:
        """Return a hash of the keyspace of the member at the current endpoint.

        Args:
            revision: hash the history up to this revision; 0 for the latest.

        Raises:
            Compacted: `revision` has been compacted.
            FutureRevision: `revision` is greater than the current revision.
        """
        return await result_of(self, calls.hash_kv(revision))

    async def alarms(self) -> tuple[values.Alarm, ...]:
        """Return the cluster's active alarms."""
        return await result_of(self, calls.alarms())

    async def disarm(self, alarm: values.Alarm) -> tuple[values.Alarm, ...]:
        """Clear one of `alarms()`. Return the cleared alarms: none if it was not active."""
        return await result_of(self, calls.disarm(alarm))

    # --- authentication ---

    async def auth_enable(self) -> values.Header:
        """Require authentication from now on.

        Raises:
            RootUserMissing, RootRoleMissing: there is no user `root` with the role `root`.
        """
        return await result_of(self, admin_calls.auth_enable())

    async def auth_disable(self) -> values.Header:
        """Stop requiring authentication. Users and roles are kept."""
        return await result_of(self, admin_calls.auth_disable())

    async def auth_status(self) -> AuthStatus:
        """Return whether authentication is enabled."""
        return await result_of(self, admin_calls.auth_status())

    # --- users ---

    async def user_add(self, name: str, password: str | None) -> values.Header:
        """Create a user. With the password None, only a client certificate authenticates it.

        Raises:
            UserExists: the name is taken.
        """
        return await result_of(self, admin_calls.user_add(name, password))

    async def user_get(self, name: str) -> User:
        """Return a user with its roles.

        Raises:
            UserNotFound: there is no such user.
        """
        return await result_of(self, admin_calls.user_get(name))

    async def user_list(self) -> tuple[str, ...]:
        """Return the names of all users."""
        return await result_of(self, admin_calls.user_list())

    async def user_delete(self, name: str) -> values.Header:
        """Delete a user.

        Raises:
            UserNotFound: there is no such user.
            InvalidAuthManagement: it is `root`, and authentication is enabled.
        """
        return await result_of(self, admin_calls.user_delete(name))

    async def user_change_password(self, name: str, password: str) -> values.Header:
        """Change a user's password. Clients that have the old one can no longer log in.

        Raises:
            UserNotFound: there is no such user.
        """
        return await result_of(self, admin_calls.user_change_password(name, password))

    async def user_grant_role(self, name: str, role: str) -> values.Header:
        """Grant a role to a user.

        Raises:
            UserNotFound, RoleNotFound: one of them does not exist.
        """
        return await result_of(self, admin_calls.user_grant_role(name, role))

    async def user_revoke_role(self, name: str, role: str) -> values.Header:
        """Revoke a role from a user.

        Raises:
            UserNotFound, RoleNotGranted: there is no such user, or it does not have the role.
            InvalidAuthManagement: both are `root`, and authentication is enabled.
        """
        return await result_of(self, admin_calls.user_revoke_role(name, role))

    # --- rate limits and caps, which etcd does not have ---

    async def rate_limit_set(
        self, user: str, *, requests_per_s: int = 0, bytes_per_s: int = 0
    ) -> values.Header:
        """Replace a user's limit. Each member enforces it separately, while authentication is on.

        Requests above the limit wait for up to 3 seconds, and then fail with `TooManyRequests`.

        Args:
            user: the name of the user.
            requests_per_s: 0 for any number.
            bytes_per_s: of requests, responses and watch events together; 0 for any number.

        Raises:
            UserNotFound, RootNotLimited: there is no such user, or it has the role `root`.
            ClusterVersionTooLow: the cluster version has no rate limits yet.
        """
        if min(requests_per_s, bytes_per_s) < 0 or not (requests_per_s or bytes_per_s):
            raise ValueError("a limit needs a positive requests_per_s, bytes_per_s or both")
        limit = RateLimit(user, requests_per_s, bytes_per_s)
        return await result_of(self, admin_calls.rate_limit_set(limit))

    async def rate_limit_remove(self, user: str) -> values.Header:
        """Remove a user's limit, if it has one.

        Raises:
            UserNotFound, ClusterVersionTooLow: as for `rate_limit_set`.
        """
        return await result_of(self, admin_calls.rate_limit_set(RateLimit(user, 0, 0)))

    async def rate_limit_list(self) -> tuple[RateLimit, ...]:
        """Return all limits, sorted by user."""
        return await result_of(self, admin_calls.rate_limit_list())

    async def cap_user(self, user: str, *, leases: int = 0, watchers: int = 0) -> values.Header:
        """Replace a user's cap, which holds while authentication is on. Two zeros remove it.

        Args:
            user: the name of the user.
            leases: the most leases, of those that it grants from now on; 0 for any number.
            watchers: the most watchers on each member; 0 for any number.

        Raises:
            UserNotFound, RootNotLimited: there is no such user, or it has the role `root`.
        """
        return await result_of(self, admin_calls.cap_user(user, leases, watchers))

    async def cap_prefix(
        self, prefix: Text, *, keys: int = 0, size_bytes: int = 0
    ) -> values.Header:
        """Replace a prefix's cap, above which writes fail with `CapExceeded`. Two zeros remove it.

        Args:
            prefix: at most 256 bytes, with that of the namespace.
            keys: the most live keys; 0 for any number.
            size_bytes: the most bytes in these keys and their values; 0 for any number.
        """
        whole = self.__kvstore__.key_prefix + encoded(prefix)
        return await result_of(self, admin_calls.cap_prefix(whole, keys, size_bytes))

    async def cap_list(self) -> tuple[UserCap | PrefixCap, ...]:
        """Return the caps of users, and then those of prefixes in this namespace, with usage."""
        return await result_of(self, admin_calls.cap_list(self.__kvstore__.key_prefix))

    # --- roles ---

    async def role_add(self, name: str) -> values.Header:
        """Create a role without permissions.

        Raises:
            RoleExists: the name is taken.
        """
        return await result_of(self, admin_calls.role_add(name))

    async def role_get(self, name: str) -> Role:
        """Return a role with its permissions; in a namespace, the parts that lie inside it.

        Raises:
            RoleNotFound: there is no such role.
        """
        return await result_of(self, admin_calls.role_get(name))

    async def role_list(self) -> tuple[str, ...]:
        """Return the names of all roles."""
        return await result_of(self, admin_calls.role_list())

    async def role_delete(self, name: str) -> values.Header:
        """Delete a role, and revoke it from its users.

        Raises:
            RoleNotFound: there is no such role.
            InvalidAuthManagement: it is `root`, and authentication is enabled.
        """
        return await result_of(self, admin_calls.role_delete(name))

    async def role_grant_permission(self, name: str, keys: Keys, access: Access) -> values.Header:
        """Grant a role access to keys, replacing its permission on exactly these keys.

        Args:
            name: the role.
            keys: one key or a range, as for `range`. In a namespace they are relative to it, so
                `EVERYTHING` grants the namespace and no more.
            access: "read", "write" or "readwrite".

        Raises:
            RoleNotFound: there is no such role.
            InvalidAuthManagement: the key or the range is empty.
        """
        return await result_of(self, admin_calls.role_grant_permission(name, keys, access))

    async def role_revoke_permission(self, name: str, keys: Keys) -> values.Header:
        """Revoke a role's permission on exactly the keys that it was granted for.

        Raises:
            RoleNotFound, PermissionNotGranted: there is no such role, or no such permission.
        """
        return await result_of(self, admin_calls.role_revoke_permission(name, keys))
