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
from kvstore.rpc.header import ResponseHeaders
from kvstore.rpc.large_writes import LargeWrites
from kvstore.rpc.load.accounting import Accounting
from kvstore.rpc.load.request_log import RequestLog
from kvstore.rpc.local_calls import LocalCalls
from kvstore.rpc.pipeline import Pipeline
from kvstore.rpc.quota import Quota
from kvstore.rpc.readiness import Readiness
from kvstore.rpc.recovery_gate import RecoveryGate
from kvstore.rpc.services.auth import AuthService
from kvstore.rpc.services.authors import AuthorsService
from kvstore.rpc.services.client_load import ClientLoadService
from kvstore.rpc.services.cluster import ClusterService
from kvstore.rpc.services.election import ElectionService
from kvstore.rpc.services.health import methods as health_methods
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
from kvstore.rpc.standby import guarded_on_standby
from kvstore.rpc.streams import StreamRegistry
from kvstore.rpc.throttle.methods import Throttle
from kvstore.rpc.view_job import ViewJobs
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
        election_s = member.config.election_timeout_s

        def header(revision: int) -> bytes:
            return headers.field(revision, member.consensus.term)

        self._member = member
        self._tokens = token_provider(auth, member.clock, entropy)
        self.access = access = AccessControl(
            member, self._tokens, trusts_certificates=auth.trusts_certificates
        )
        pipeline = Pipeline(member, access)
        self.gate = StreamRegistry(member, pipeline, election_timeout_s=election_s)
        quota = Quota(member)
        leases = LeaseService(
            partial(MemberLeases, member, node.keeper, quota, access),
            header,
            pipeline,
            self.gate.resumable,
            entropy,
            ttl_min_s=minimum_ttl_s(election_s),
        )
        users = AuthService(
            member,
            headers,
            pipeline,
            access,
            self._tokens,
            worker=auth_worker,
            bcrypt_cost=auth.bcrypt_cost,
        )
        kv_service = FastKvService if fast_paths.ARE_ON else KvService
        kv = kv_service(member, headers, pipeline, quota, node.housekeeping, access=access)
        watches = WatchService(node.hub, self.gate.resumable, pipeline, access, access.clients.of)
        self._accounting = Accounting(member, access.clients, watches.watchers)
        self.meters = self._accounting.meters
        requests = RequestLog(self.meters, access.clients, slow_rpc_s)
        self._log_limits = (requests.limit, access.refusals.limit)
        jobs = ViewJobs(member, access, kv.queue)
        methods: dict[str, Method] = {
            **kv.methods(),
            **ClientLoadService(member, self._accounting.report, headers, pipeline).methods(),
            **ClusterService(member, node.reconfiguration, headers, pipeline).methods(),
            **ClusterVersionService(member, node.versions, headers, pipeline).methods(),
            **MaintenanceService(
                member, headers, pipeline, access, node.defragmentation, jobs=jobs
            ).methods(),
            **RangeStreamService(member, headers, pipeline, access, kv.queue).methods(),
            **RateLimitsService(member, node.versions, headers, pipeline, access).methods(),
            **RequestIdsService(member, pipeline, access, entropy).methods(),
            **RevisionsService(member, node.timekeeper, headers, pipeline).methods(),
            **AuthorsService(member, headers, pipeline, access, kv.queue).methods(),
            **SnapshotService(member, pipeline).methods(),
            **UsageService(member, headers, pipeline, jobs).methods(),
            **watches.methods(),
            **leases.methods(),
            **users.methods(),
            **health_methods(),
        }
        methods = guarded_on_standby(member, methods)
        self._recipes = Recipes(LocalCalls(methods, member.scheduler))
        routes = {
            **methods,
            **LockService(self._recipes, pipeline).methods(),
            **ElectionService(self._recipes, pipeline, self.gate).methods(),
        }
        routes |= ReflectionService(routes, partial(self.gate, on_learner=True)).methods()
        self._large_writes = LargeWrites(member)
        self._throttle = Throttle(member, pipeline, access, self._accounting)
        routes = {
            path: self._throttle.guarded(path, self._large_writes.guarded(path, method))
            for path, method in routes.items()
        }
        if traced is not None:
            routes = {path: traced(path, method) for path, method in routes.items()}
        self.recovery_gate = RecoveryGate(member, node.recovery)
        self.readiness = Readiness(
            member, self.recovery_gate, is_receiving_snapshot=lambda: node.is_receiving_snapshot
        )
        if member.is_recovering:
            node.recovery.when_done(self.readiness.recovered)
        self.methods: Mapping[str, Method] = {
            path: self.readiness.guarded(path, method) for path, method in routes.items()
        }

    def tick(self) -> None:
        """Run periodic work, such as ending leaderless streams and expiring tokens."""
        self.readiness.tick()
        if self.readiness.is_cut_off:
            self.gate.send_on()
        self.gate.tick()
        self._recipes.tick()
        self._accounting.tick()
        for limit in self._log_limits:
            limit.tick()
        self._throttle.tick()
        self._large_writes.tick()
        self._tokens.tick(self._member.keyspace.tables.auth)

    def stop(self) -> None:
        """End the open streams and the held requests, because the server is shutting down."""
        self.gate.stop()
        self.readiness.stop()
        for limit in self._log_limits:
            limit.summarize()
        self._throttle.fail_held(Stopped())
        self._large_writes.fail_held(Stopped())
