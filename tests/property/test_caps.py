"""Caps decide and count as a model does that tries each request on a copy, and counts it all."""

from random import Random

import pytest

from kvstore.apply import Reply, StateMachine
from kvstore.apply.command import VERSION, OperationKind
from kvstore.backend.memory_backend import MemoryBackend
from kvstore.backend.schema import Tree
from kvstore.backup.replay import free_space
from kvstore.base.cluster_version import CAPS
from kvstore.base.errors import CapExceeded, KeyNotFound, LeaseExists, LeaseNotFound
from kvstore.base.key_range import KeyRange
from kvstore.mvcc import RangeQuery, decode_key_value
from kvstore.wire.pb import rpc_pb2
from kvstore.wire.pb.rate_limits_pb2 import Cap
from tests.unit.apply.test_batch_path import ENABLE_AUTH, ROOT, USER, apply, by, step_of

PREFIXES = [b"", b"a", b"a/", b"a/1", b"b", b"\xff"]
KEYS = [b"a", b"a/", b"a/1", b"a/12", b"a/2" * 200, b"a0", b"b", b"b1", b"c", b"\xff", b"\xff\xff"]
LEASES = [101, 102, 103, 104]


def usage(state, prefix, cursor=None):
    keys = [key for key in state if key.startswith(prefix) and (cursor is None or key < cursor)]
    return len(keys), sum(len(key) + len(state[key][0]) for key in keys)


class Model:
    """Each method in `draw` returns a random operation, and the class of its outcome."""

    def __init__(self, seed):
        self._rng = Random(seed)
        self.state, self.maxima, self.cursors = {}, {}, {}
        self.is_counted, self._leases_max = {}, 0

    def draw(self):
        rare = [self._cap_prefix, self._cap_user, self._delete, self._revoke]
        return self._rng.choice(
            rare + 2 * [self._count, self._grant] + 6 * [self._put, self._txn]
        )()

    def _cap_prefix(self):
        choice = self._rng.choice
        prefix, keys, size = choice(PREFIXES), choice([0, 0, 1, 2, 5]), choice([0, 0, 6, 12, 1400])
        self.maxima[prefix] = keys, size
        self.cursors.setdefault(prefix, prefix)
        if not keys and not size:
            del self.maxima[prefix], self.cursors[prefix]
        cap = Cap(prefix=prefix, keys=keys, size_bytes=size)
        return by(ROOT, step_of(OperationKind.CAP_SET, cap)), Reply

    def _count(self):
        prefix = self._rng.choice(PREFIXES)
        end = self._rng.choice([b"", *(key for key in KEYS if key.startswith(prefix))])
        if self.cursors.get(prefix) is not None:
            self.cursors[prefix] = max(self.cursors[prefix], end) if end else None
        return (OperationKind.CAP_COUNT, len(prefix).to_bytes(2) + prefix + end), Reply

    def _cap_user(self):
        self._leases_max = self._rng.randrange(3)
        cap = Cap(user=USER.name, leases=self._leases_max)
        return by(ROOT, step_of(OperationKind.CAP_SET, cap)), Reply

    def _grant(self):
        lease, user = self._rng.choice(LEASES), self._rng.choice([USER, USER, ROOT])
        request = rpc_pb2.LeaseGrantRequest(ID=lease, TTL=60)
        step = by(user, step_of(OperationKind.LEASE_GRANT, request))
        counts = user == USER and self._leases_max > 0
        if lease in self.is_counted:
            return step, LeaseExists
        if counts and sum(self.is_counted.values()) >= self._leases_max:
            return step, CapExceeded
        self.is_counted[lease] = counts
        return step, Reply

    def _revoke(self):
        lease = self._rng.choice(LEASES)
        kind = self._rng.choice([OperationKind.LEASE_REVOKE, OperationKind.LEASE_EXPIRE])
        self.state = {key: held for key, held in self.state.items() if held[1] != lease}
        outcome = LeaseNotFound if self.is_counted.pop(lease, None) is None else Reply
        return by(ROOT, step_of(kind, rpc_pb2.LeaseRevokeRequest(ID=lease))), outcome

    def _put(self):
        put = self._put_of(self._rng.choice(KEYS))
        return by(ROOT, step_of(OperationKind.PUT, put)), self._write([], [put])

    def _delete(self):
        delete = self._any_delete()
        return by(ROOT, step_of(OperationKind.DELETE_RANGE, delete)), self._write([delete], [])

    def _txn(self):
        rng = self._rng
        deletes = [self._any_delete() for _ in range(rng.choice([0, 0, 1, 3]))]
        ranges = [KeyRange.of(delete.key, delete.range_end) for delete in deletes]
        keys = [key for key in rng.sample(KEYS, 3) if not any(key in gone for gone in ranges)]
        puts = [self._put_of(key) for key in keys]
        chosen = [{"request_put": put} for put in puts]
        chosen += [{"request_delete_range": delete} for delete in deletes]
        rng.shuffle(chosen)
        if rng.random() < 0.3:
            chosen[1:] = [{"request_txn": {"success": chosen[1:]}}]
        other = [{"request_put": self._put_of(rng.choice(KEYS))}]
        txn = rpc_pb2.TxnRequest(success=chosen, failure=other)
        if rng.random() < 0.5:
            never = {"key": b"missing", "version": 1}
            txn = rpc_pb2.TxnRequest(compare=[never], success=other, failure=chosen)
        return by(ROOT, step_of(OperationKind.TXN, txn)), self._write(deletes, puts)

    def _put_of(self, key):
        lease = self._rng.choice([0, 0, 0, *self.is_counted])
        if self._rng.random() < 0.1:
            return rpc_pb2.PutRequest(key=key, ignore_value=True, lease=lease)
        value = bytes(self._rng.choice([0, 1, 2, 3, 4, 700]))
        return rpc_pb2.PutRequest(key=key, value=value, lease=lease)

    def _any_delete(self):
        end = self._rng.choice([b"", self._rng.choice([b"\0", *KEYS])])
        return rpc_pb2.DeleteRangeRequest(key=self._rng.choice(KEYS), range_end=end)

    def _write(self, deletes, puts):
        after = dict(self.state)
        for delete in deletes:
            gone = KeyRange.of(delete.key, delete.range_end)
            after = {key: held for key, held in after.items() if key not in gone}
        for put in puts:
            if put.ignore_value and put.key not in after:
                return KeyNotFound
            after[put.key] = after[put.key][0] if put.ignore_value else put.value, put.lease
        for prefix, maxima in self.maxima.items():
            counted = usage(self.state, prefix, self.cursors[prefix])
            amounts = maxima, counted, usage(self.state, prefix), usage(after, prefix)
            for most, known, old, new in zip(*amounts, strict=True):
                if new > old and 0 < most < known + new - old:
                    return CapExceeded
        self.state = after
        return Reply


def assert_matches(machine, model):
    view = machine.store.peek()
    stored = map(decode_key_value, view.range(RangeQuery(keys=KeyRange(b"\0", None))).kvs)
    assert {version.key: (version.value, version.lease) for version in stored} == model.state
    view.close()
    caps = machine.caps.prefixes.by_prefix
    assert {prefix: (cap.keys, cap.size_bytes) for prefix, cap in caps.items()} == {
        prefix: usage(model.state, prefix, cursor) for prefix, cursor in model.cursors.items()
    }
    assert machine.caps.leases_of(USER.name) == sum(model.is_counted.values())


@pytest.mark.parametrize(
    "seed", [0, *(pytest.param(seed, marks=pytest.mark.slow) for seed in range(1, 20))]
)
def test_both_paths_match_the_model_through_restarts_and_compactions(seed):
    model, refusals = Model(seed), 0
    fast, slow = (StateMachine(MemoryBackend(), has_fast_paths=flag) for flag in (True, False))
    for machine in (fast, slow):
        apply(machine, [[(OperationKind.CLUSTER_VERSION, VERSION.pack(CAPS)), *ENABLE_AUTH]])
    for _ in range(40):
        steps, expected = zip(*(model.draw() for _ in range(8)), strict=True)
        refusals += expected.count(CapExceeded)
        compaction = rpc_pb2.CompactionRequest(revision=fast.store.revision)
        for machine in (fast, slow):
            batch = [step_of(OperationKind.COMPACT, compaction), *steps]
            assert tuple(map(type, apply(machine, [batch])[-1][0][1:])) == expected
            assert_matches(machine, model)
        assert fast.store.revision == slow.store.revision
        records = [list(m.backend.peek().scan(Tree.META, b"caps/", b"caps0")) for m in (fast, slow)]
        assert records[0] == records[1]
        free_space(slow)  # only this member removes its tombstones, and restarts
        slow = StateMachine(slow.backend, has_fast_paths=False)
    assert refusals
