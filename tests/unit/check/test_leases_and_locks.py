"""Lease safety and lock safety."""

from dataclasses import replace

import pytest

from kvstore.check import (
    Budget,
    Event,
    History,
    Operation,
    ResponseKind,
    Verdict,
    Watch,
    WatchResponse,
    check,
)
from kvstore.check.json_value import Json
from kvstore.check.leases import check_leases
from kvstore.check.locks import check_locks
from tests.unit.check.worlds import history, ok, refused, unknown


def grant(ttl: float, begin: float = 0) -> Operation:
    return ok("a", "grant", (begin, begin + 1), {"revision": 1, "ttl": ttl}, id=7, ttl=ttl)


def keep_alive(begin: float, ttl: float) -> Operation:
    return ok("a", "keep_alive", (begin, begin + 1), {"ttl": ttl}, id=7)


def leases(*operations: Operation) -> Verdict:
    return check_leases(history(*operations), None).verdict


def test_a_lease_that_lasts_its_ttl_is_valid() -> None:
    assert leases(grant(10), keep_alive(5, 10), keep_alive(20, 0)) is Verdict.HOLDS


def test_a_lease_that_expires_early_is_found() -> None:
    assert leases(grant(10), keep_alive(5, 0)) is Verdict.VIOLATED


def test_a_renewal_extends_the_ttl() -> None:
    assert leases(grant(10), keep_alive(8, 10), keep_alive(14, 0)) is Verdict.VIOLATED


def test_a_lease_that_may_have_been_revoked_did_not_expire_early() -> None:
    revoke = unknown("b", "revoke", (2, 3), id=7)
    assert leases(grant(10), revoke, keep_alive(5, 0)) is Verdict.HOLDS


def test_an_expired_lease_must_not_reappear() -> None:
    assert leases(grant(5), keep_alive(20, 0), keep_alive(22, 5)) is Verdict.VIOLATED


def test_an_id_may_be_granted_again() -> None:
    assert leases(grant(5), keep_alive(20, 0), grant(5, 22), keep_alive(24, 5)) is Verdict.HOLDS


def test_clock_drift_is_tolerated_up_to_the_given_bound() -> None:
    early = history(grant(10), keep_alive(8.5, 0))
    assert check_leases(early, None).verdict is Verdict.VIOLATED
    assert check_leases(early, None, drift_s=1.0).verdict is Verdict.HOLDS


def expired_at(time: float) -> History:
    """A watch sees the lease's key deleted at `time`."""
    deleted = Event(key="k", revision=3, is_delete=True)
    watch = Watch(
        name="w",
        client="b",
        key="k",
        start_revision=3,
        responses=(
            WatchResponse(kind=ResponseKind.EVENTS, time=time, revision=3, events=(deleted,)),
        ),
    )
    put = ok("a", "put", (1, 2), {"revision": 2}, key="k", value="v", lease=7)
    return history(grant(10), put, watches=(watch,))


def test_etcd_15247_a_live_lease_whose_key_is_deleted_is_found() -> None:
    report = check(expired_at(5.0))
    assert report.violation is not None
    assert report.violation.guarantee == "lease safety"
    assert check(expired_at(15.0)).verdict is Verdict.HOLDS


def lock(client: str, begin: float, token: int, lease: int = 0, name: str = "l") -> Operation:
    result: Json = {"key": f"{name}/{client}", "revision": token}
    return ok(client, "lock", (begin, begin + 1), result, name=name, lease=lease)


def unlock(client: str, begin: float, name: str = "l") -> Operation:
    return ok(client, "unlock", (begin, begin + 1), key=f"{name}/{client}")


def test_a_lock_acquired_after_its_unlock_is_safe() -> None:
    passed = history(lock("a", 0, 2), unlock("a", 2), lock("b", 2, 4))
    assert check_locks(passed).verdict is Verdict.HOLDS


def test_two_concurrent_holders_are_found() -> None:
    both = history(lock("a", 0, 2), lock("b", 2, 4), unlock("a", 9))
    finding = check_locks(both)
    assert finding.verdict is Verdict.VIOLATED
    assert finding.operations == (0, 1)


def test_an_unlock_of_unknown_outcome_may_release_a_later_acquisition() -> None:
    late = unknown("a", "unlock", (0, 1), key="l/a")
    assert check_locks(history(late, lock("a", 2, 2), lock("b", 4, 4))).verdict is Verdict.HOLDS
    early = history(unlock("a", 0), lock("a", 2, 2), lock("b", 4, 4))
    assert check_locks(early).verdict is Verdict.VIOLATED


def test_a_lease_that_is_missing_during_its_grant_has_not_expired() -> None:
    assert leases(grant(10), keep_alive(0.5, 0), keep_alive(3, 10)) is Verdict.HOLDS


def test_different_locks_are_independent() -> None:
    two = history(lock("a", 0, 2), lock("b", 2, 3, name="m"))
    assert check_locks(two).verdict is Verdict.HOLDS


def test_a_lock_is_free_once_its_lease_may_have_expired() -> None:
    late = history(grant(10), lock("a", 0, 2, lease=7), lock("b", 20, 4))
    early = history(grant(10), lock("a", 0, 2, lease=7), lock("b", 5, 4))
    assert check_locks(late).verdict is Verdict.HOLDS
    assert check_locks(early).verdict is Verdict.VIOLATED


def test_jepsen_2020_a_token_that_does_not_grow_is_found() -> None:
    back = history(lock("a", 0, 5), unlock("a", 2), lock("b", 4, 4))
    assert check_locks(back).verdict is Verdict.VIOLATED


def test_a_repeated_response_is_not_a_second_holder() -> None:
    again = history(lock("a", 0, 2), lock("a", 2, 2))
    assert check_locks(again).verdict is Verdict.HOLDS


def test_a_keep_alive_of_an_expired_lease_extends_nothing() -> None:
    passed_on = history(
        grant(3), lock("a", 0, 2, lease=7), lock("b", 4, 4), keep_alive(6, 0), unlock("b", 9)
    )
    assert check_locks(passed_on).verdict is Verdict.HOLDS


@pytest.mark.parametrize(("unlocks", "verdict"), [(1, "violated"), (2, "holds")])
def test_an_unlock_of_unknown_outcome_takes_effect_only_once(unlocks: int, verdict: str) -> None:
    late = [unknown("a", "unlock", (0, 1), key="l/a")] * unlocks
    twice = (lock("a", 2, 2), lock("b", 4, 3), unlock("b", 6), lock("a", 8, 4), lock("b", 10, 5))
    assert check_locks(history(*late, *twice)).verdict == verdict


def test_a_lock_cannot_be_acquired_with_a_revoked_lease() -> None:
    revoke = ok("a", "revoke", (2, 3), id=7)
    assert check_locks(history(grant(9), revoke, lock("a", 4, 2, 7))).verdict is Verdict.VIOLATED


def test_clients_that_share_a_lease_share_its_lock() -> None:
    first = lock("a", 2, 2, lease=7)
    second = replace(lock("b", 4, 2, lease=7), result=first.result)
    assert check_locks(history(grant(60), first, second)).verdict is Verdict.HOLDS


def test_an_unlock_by_key_releases_a_lock_whose_key_was_not_recorded() -> None:
    first = replace(lock("a", 0, 2), result={"revision": 2})
    assert check_locks(history(first, unlock("a", 2), lock("b", 4, 4))).verdict is Verdict.HOLDS


def test_a_lease_that_is_never_granted_may_be_older_than_the_history() -> None:
    denied = refused("a", "grant", (0, 1), id=7, ttl=5)
    assert leases(keep_alive(2, 5)) is Verdict.HOLDS
    assert leases(replace(denied, error="lease already exists"), keep_alive(2, 5)) is Verdict.HOLDS
    assert leases(denied, keep_alive(2, 5)) is Verdict.VIOLATED


@pytest.mark.parametrize(("time", "verdict"), [(5, "violated"), (15, "holds")])
def test_a_read_shows_an_early_expiry_without_a_watch(time: float, verdict: str) -> None:
    put = ok("a", "put", (1, 2), {"revision": 2}, key="k", value="v", lease=7)
    gone = ok("b", "get", (time, time + 1), {"revision": 3, "kvs": []}, key="k")
    assert check(history(grant(10), put, gone)).verdict == verdict


@pytest.mark.parametrize(
    ("kind", "ttl", "verdict"), [("keep_alive", 0, "violated"), ("time_to_live", -1, "holds")]
)
def test_keys_outlive_a_negative_ttl_but_not_a_failed_renewal(
    kind: str, ttl: int, verdict: str
) -> None:
    put = ok("a", "put", (1, 2), {"revision": 2}, key="k", value="v", lease=7)
    gone = ok("a", kind, (20, 21), {"ttl": ttl}, id=7)
    read = ok("b", "get", (22, 23), {"revision": 2, "count": 1}, key="k")
    assert check(history(grant(10), put, gone, read)).verdict == verdict


def test_a_keep_alive_may_have_the_header_of_a_lagging_member() -> None:
    put = ok("a", "put", (1, 2), {"revision": 2}, key="k", value="v")
    for revision, verdict in ((1, "holds"), (3, "violated")):
        renewal = replace(keep_alive(3, 10), result={"ttl": 10, "revision": revision})
        assert check(history(grant(10), put, renewal)).verdict == verdict


def test_the_lease_of_a_start_key_exists_and_may_expire() -> None:
    kv = {"key": "k", "create_revision": 2, "mod_revision": 2, "version": 1, "lease": 7}
    put = ok("a", "put", (0, 1), {"revision": 3}, key="j", value="v", lease=7)
    gone = ok("b", "get", (2, 3), {"revision": 4, "kvs": []}, key="k")
    recorded = replace(history(put, gone), start_revision=2, start_keys=(kv,))
    assert check(recorded).verdict is Verdict.HOLDS


def test_an_inconclusive_search_is_reported() -> None:
    finding = check_locks(history(lock("a", 0, 2), unlock("a", 2), lock("b", 4, 4)), Budget(1))
    assert finding.verdict is Verdict.HOLDS
    assert "neither found nor ruled out" in finding.summary
