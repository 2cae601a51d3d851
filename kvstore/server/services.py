"""Assembles all RPC services of a member."""

from collections.abc import Callable, Mapping
from functools import partial

from kvstore.base import fast_paths
from kvstore.base.entropy import Entropy
from kvstore.base.errors import Stopped
from kvstore.lease import minimum_ttl_s
from kvstore.member.interfaces import Worker
from kvstore.member.node import Node
from kvstore.rpc.access import AccessControl
from kvstore.rpc.call import Method
from kvstore.rpc.fast.kv import FastKvService
from kvstore.rpc.gate import Gate
from kvstore.rpc.gateway.requests import BodyLimits
from kvstore.rpc.header import ResponseHeaders
from kvstore.rpc.load.accounting import Accounting
from kvstore.rpc.load.request_log import RequestLog
from kvstore.rpc.local_calls import LocalCalls
from kvstore.rpc.quota import Quota
from kvstore.rpc.readiness import Readiness
from kvstore.rpc.recovery_gate import RecoveryGate
from kvstore.rpc.service import Context, handler_of
from kvstore.rpc.services import health
from kvstore.rpc.services.auth import AuthService
from kvstore.rpc.services.authors import AuthorsService
from kvstore.rpc.services.client_load import ClientLoadService
from kvstore.rpc.services.cluster import ClusterService
from kvstore.rpc.services.election import ElectionService
from kvstore.rpc.services.kv import KvService
from kvstore.rpc.services.lease import LeaseService
from kvstore.rpc.services.lock import LockService
from kvstore.rpc.services.maintenance import MaintenanceService
from kvstore.rpc.services.member_leases import MemberLeases
from kvstore.rpc.services.range_stream import RangeStreamService
from kvstore.rpc.services.rate_limits import RateLimitsService
from kvstore.rpc.services.recipes import Recipes
from kvstore.rpc.services.reflection import ReflectionService
from kvstore.rpc.services.request_ids import RequestIdsService
from kvstore.rpc.services.revisions import RevisionsService
from kvstore.rpc.services.snapshot import SnapshotService
from kvstore.rpc.services.usage import UsageService
from kvstore.rpc.services.versions import ClusterVersionService
from kvstore.rpc.services.watch import WatchService
from kvstore.rpc.step_queue import StepQueue
from kvstore.rpc.streams import StreamRegistry
from kvstore.rpc.table import RPCS
from kvstore.rpc.throttle.methods import Throttle
from kvstore.server.config.auth import AuthSettings, token_provider


class Services:
    """The RPC methods by path, and the registry of their open streams. Does no I/O."""

    def __init__(  # noqa: PLR0913
        self,
        node: Node,
        headers: ResponseHeaders,
        entropy: Entropy,
        *,
        auth: AuthSettings,
        auth_worker: Worker,
        traced: Callable[[str, Method], Method] | None = None,
        slow_rpc_s: float | None = None,
    ) -> None:
        """`slow_rpc_s` is the threshold of `RequestLog`."""
        member = node.member
        self._member = member
        self._tokens = token_provider(auth, member.clock, entropy)
        self.access = access = AccessControl(
            member, self._tokens, trusts_certificates=auth.trusts_certificates
        )
        self._streams = StreamRegistry(member, election_timeout_s=member.config.election_timeout_s)
        self._watches = WatchService(node.hub, self._streams.resumable, access, access.clients.of)
        member.keyspace.on_auth_change = self._watches.reauthorize
        self._accounting = Accounting(member, access.clients, self._watches.watchers)
        self.meters = self._accounting.meters
        requests = RequestLog(self.meters, access.clients, slow_rpc_s)
        self._log_limits = (requests.limit, access.refusals.limit)
        self._throttle = Throttle(member, access.clients, self._accounting)
        self.recovery_gate = RecoveryGate(member, node.recovery)
        self.readiness = Readiness(
            member, self.recovery_gate, is_receiving_snapshot=lambda: node.is_receiving_snapshot
        )
        if member.is_recovering:
            node.recovery.when_done(self.readiness.recovered)
        self._gate = Gate(
            member, access, self.readiness, self._throttle, traced or (lambda _, method: method)
        )
        self._recipes = Recipes(LocalCalls(self._gate.local_methods, member.scheduler), member)
        context = Context(node, headers, access, StepQueue(member), Quota(member))
        users = AuthService(context, self._tokens, self._throttle, auth_worker, auth.bcrypt_cost)
        services = self._services(context, entropy, users)
        for path in RPCS:
            name = path.split("/")[1].rpartition(".")[2]
            self._gate.add(path, handler_of(path, services.get(name, ()), context))
        self.methods: Mapping[str, Method] = self._gate.methods

    def _services(
        self, context: Context, entropy: Entropy, users: AuthService
    ) -> dict[str, list[object]]:
        """Return what has the handlers of each service."""
        member, kv_service = self._member, FastKvService if fast_paths.ARE_ON else KvService
        leases = LeaseService(
            partial(MemberLeases, context),
            lambda revision: context.headers.field(revision, member.consensus.term),
            self._streams.resumable,
            entropy,
            ttl_min_s=minimum_ttl_s(member.config.election_timeout_s),
        )
        return {
            "KV": [kv_service(context), RangeStreamService(context)],
            "Watch": [self._watches],
            "Lease": [leases],
            "Cluster": [ClusterService(context)],
            "Maintenance": [MaintenanceService(context), SnapshotService(context)],
            "Auth": [users],
            "Lock": [LockService(self._recipes)],
            "Election": [ElectionService(self._recipes, self._streams)],
            "ClientLoad": [ClientLoadService(context, self._accounting.report)],
            "ClusterVersion": [ClusterVersionService(context)],
            "RateLimits": [RateLimitsService(context)],
            "ReadReplicas": [ClusterService(context)],
            "RequestIds": [RequestIdsService(context, entropy)],
            "Revisions": [RevisionsService(context), AuthorsService(context)],
            "Usage": [UsageService(context)],
            "Health": [health],
            "ServerReflection": [ReflectionService(RPCS, self._streams)],
        }

    @property
    def body_limits(self) -> BodyLimits:
        """The limits for the JSON gateway."""
        limits = self._member.config.limits
        message_bytes_max = limits.request_bytes_max + limits.request_overhead_bytes
        return BodyLimits(message_bytes_max, limits.txn_ops_max, self._throttle.admit_body)

    def tick(self) -> None:
        """Run periodic work, such as ending leaderless streams and expiring tokens."""
        self.readiness.tick()
        if self.readiness.is_cut_off:
            self._streams.send_on()
        self._streams.tick()
        self._recipes.tick()
        self._accounting.tick()
        for limit in self._log_limits:
            limit.tick()
        self._throttle.tick()
        self._gate.large_writes.tick()
        self._tokens.tick(self._member.keyspace.tables.auth)

    def stop(self) -> None:
        """End the open streams and the held requests, because the server is shutting down."""
        self._streams.stop()
        self.readiness.stop()
        for limit in self._log_limits:
            limit.summarize()
        self._throttle.fail_held(Stopped())
        self._gate.large_writes.fail_held(Stopped())
