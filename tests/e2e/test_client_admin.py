"""History, members, users, roles and `from_env`: both clients, on kvstore and on a real etcd."""

import asyncio
import inspect
import pickle
import uuid
from collections.abc import AsyncIterator, Iterator
from contextlib import suppress
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any, cast

import pytest

from kvstore.client import (
    EVERYTHING,
    AsyncClient,
    BadLeaderTransferee,
    BadMemberUrls,
    Client,
    Compacted,
    Delete,
    Event,
    FutureRevision,
    InvalidAuthManagement,
    InvalidSettings,
    LearnerNotReady,
    MemberNotFound,
    MemberNotLearner,
    PeerUrlExists,
    Permission,
    PermissionDenied,
    PermissionNotGranted,
    Put,
    Role,
    RoleExists,
    RoleNotFound,
    RoleNotGranted,
    RootRoleMissing,
    RootUserMissing,
    TimeNotInHistory,
    TimesNotRecorded,
    Timing,
    Unavailable,
    User,
    UserExists,
    UserNotFound,
    between,
    from_key,
    prefix,
)
from kvstore.client.contexts import Contexts
from tests.support.clusters.process import KVSTORED, ClusterProcess, Program, wait_until
from tests.support.tls.files import TlsFiles

pytestmark = [pytest.mark.slow]

PATIENT = Timing(timeout_s=30)


class Driven:
    """Runs an `AsyncClient`'s methods to completion, so that one test covers both clients."""

    def __init__(self, client: AsyncClient, runner: asyncio.Runner) -> None:
        self._client = client
        self._runner = runner

    def __getattr__(self, name: str) -> Any:
        async def run(*arguments: Any, **named: Any) -> Any:
            result = getattr(self._client, name)(*arguments, **named)
            if isinstance(result, AsyncIterator):
                return [item async for item in result]
            if isinstance(result, AsyncClient):
                return Driven(result, self._runner)
            return await result if inspect.isawaitable(result) else result

        return lambda *arguments, **named: self._runner.run(run(*arguments, **named))


@pytest.fixture(scope="module", params=["kvstore", pytest.param("etcd", marks=pytest.mark.etcd)])
def program(request: pytest.FixtureRequest) -> Program:
    found: Program = (
        request.getfixturevalue("reference_etcd") if request.param == "etcd" else KVSTORED
    )
    return found


@pytest.fixture(scope="module")
def cluster(program: Program) -> Iterator[ClusterProcess]:
    with ClusterProcess(program, flags=["--bcrypt-cost", "4"]) as started:
        yield started


@pytest.fixture(params=["blocking", "asyncio"])
def client(request: pytest.FixtureRequest, cluster: ClusterProcess) -> Iterator[Client]:
    """A client that is root whenever authentication is enabled."""
    arguments: dict[str, Any] = {"user": "root", "password": "secret", "timing": PATIENT}
    if request.param == "blocking":
        with Client(cluster.endpoints, **arguments) as blocking:
            yield blocking
        return
    with asyncio.Runner() as runner:
        driven = Driven(AsyncClient(cluster.endpoints, **arguments), runner)
        yield cast("Client", driven)
        driven.close()


@pytest.fixture
def space(client: Client) -> Client:
    """An empty namespace."""
    return client.namespace(f"{uuid.uuid4().hex}/")


def told(events: Iterator[Event]) -> list[str]:
    return [
        f"-{event.kv.key.decode()}"
        if event.is_delete
        else f"{event.kv.key.decode()}={event.kv.value.decode()}"
        for event in events
    ]


def test_the_history_has_every_change_between_two_revisions(client: Client, space: Client) -> None:
    first = space.put("a", "1").header.revision
    second = space.txn(success=[Put("b", "2"), Delete("a")]).header.revision
    client.put("outside", "x")
    space.put("a", "3")
    last = client.put("outside", "y").header.revision
    assert told(space.history("a")) == ["a=1", "-a", "a=3"]
    assert told(space.history(EVERYTHING, since=first)) == ["a=1", "b=2", "-a", "a=3"]
    assert told(space.history(EVERYTHING, since=second, until=second)) == ["b=2", "-a"]
    assert told(space.history("never")) == told(space.history("a", since=last + 1)) == []
    with pytest.raises(FutureRevision):
        list(space.history("a", until=last + 1))
    with pytest.raises(ValueError, match="negative"):
        list(space.history("a", since=-1))


def test_after_a_compaction_the_history_begins_with_what_was_left(space: Client) -> None:
    first = space.put("b", "0").header.revision
    space.put("b", "1")
    space.put("gone", "x")
    space.delete("gone")
    space.compact(space.put("a", "2").header.revision)
    assert told(space.history(EVERYTHING)) == ["b=1", "a=2"]
    space.put("b", "3")
    assert told(space.history(EVERYTHING)) == ["b=1", "a=2", "b=3"]
    with pytest.raises(Compacted):
        list(space.history(EVERYTHING, since=first))


def test_a_history_of_more_than_one_batch_is_complete(space: Client) -> None:
    for number in range(30):
        space.txn(success=[Put(f"{number:02}/{key:03}", "v") for key in range(100)])
    keys = [event.kv.key for event in space.history(EVERYTHING)]
    assert keys == sorted(set(keys))
    assert len(keys) == 3000


def test_a_diff_has_the_keys_whose_values_differ(space: Client) -> None:
    def differing(**revisions: int) -> list[tuple[bytes | None, ...]]:
        return [
            (
                change.key,
                *(None if kv is None else kv.value for kv in (change.before, change.after)),
            )
            for change in space.diff(EVERYTHING, **revisions)
        ]

    then = space.txn(success=[Put(key, "1") for key in "bcde"]).header.revision
    now = space.txn(
        success=[Put("a", ""), Put("b", "1"), Put("c", "2"), Delete("e")]
    ).header.revision
    assert differing(since=then) == [(b"a", None, b""), (b"c", b"1", b"2"), (b"e", b"1", None)]
    assert differing(since=now, until=then)[0] == (b"a", b"", None)
    assert differing(since=0, until=then) == [(key.encode(), None, b"1") for key in "bcde"]
    with pytest.raises(FutureRevision):
        differing(since=now + 1)


def test_times_and_revisions_map_to_each_other_except_on_etcd(
    client: Client, program: Program
) -> None:
    if program is not KVSTORED:
        with pytest.raises(TimesNotRecorded, match="etcd does not"):
            client.revision_at(datetime.now(UTC))
        with pytest.raises(TimesNotRecorded):
            client.revision_times([1])
        return
    written: list[int] = []

    def has_time() -> bool:
        written.append(client.put("timed", "v").header.revision)
        return bool(client.revision_times(written))

    began = datetime.now(UTC)
    wait_until(has_time, PATIENT.timeout_s, "no recorded time")
    revision, time = max(client.revision_times(range(1, written[-1] + 1500)).items())
    assert began - timedelta(milliseconds=1) <= time <= datetime.now(UTC)
    assert revision <= client.revision_at(time) <= written[-1]
    assert client.revision_at(time.astimezone().replace(tzinfo=None)) == client.revision_at(time)
    with pytest.raises(TimeNotInHistory, match="no revision is recorded for 2001") as refusal:
        client.revision_at(datetime(2001, 6, 1, tzinfo=UTC))
    copy = pickle.loads(pickle.dumps(refusal.value))
    assert (str(copy), copy.oldest_revision) == (str(refusal.value), refusal.value.oldest_revision)


def test_users_and_roles_are_created_changed_and_deleted(client: Client) -> None:
    client.user_add("ann", "one")
    client.user_add("machine", None)
    client.role_add("reader")
    client.user_grant_role("ann", "reader")
    assert client.user_list() == ("ann", "machine")
    assert client.role_list() == ("reader",)
    assert client.user_get("ann") == User("ann", ("reader",))
    granted = {
        Permission(EVERYTHING, "read"),
        Permission(b"one", "write"),
        Permission(prefix("p/"), "readwrite"),
        Permission(between("q", "q\0"), "read"),
        Permission(from_key("z"), "read"),
    }
    for permission in granted:
        client.role_grant_permission("reader", permission.keys, permission.access)
    assert set(client.role_get("reader").permissions) == granted
    for permission in granted:
        client.role_revoke_permission("reader", permission.keys)
    assert client.role_get("reader") == Role("reader", ())
    client.user_revoke_role("ann", "reader")
    for error, method, *arguments in (
        (UserExists, "user_add", "ann", "x"),
        (UserNotFound, "user_change_password", "bob", "x"),
        (RoleExists, "role_add", "reader"),
        (RoleNotFound, "user_grant_role", "ann", "writer"),
        (RoleNotGranted, "user_revoke_role", "ann", "reader"),
        (PermissionNotGranted, "role_revoke_permission", "reader", "one"),
        (InvalidAuthManagement, "role_grant_permission", "reader", between("b", "a"), "read"),
        (ValueError, "role_grant_permission", "reader", between("a", "\0"), "read"),
        (ValueError, "role_grant_permission", "reader", "a", "all"),
        (TypeError, "user_change_password", "ann", None),
    ):
        with pytest.raises(error):
            getattr(client, method)(*arguments)
    client.role_delete("reader")
    for name in client.user_list():
        client.user_delete(name)
    assert client.user_list() == client.role_list() == ()


def test_a_permission_granted_in_a_namespace_ends_at_its_border(
    client: Client, cluster: ClusterProcess
) -> None:
    with pytest.raises(RootUserMissing):
        client.auth_enable()
    client.user_add("root", "secret")
    with pytest.raises(RootRoleMissing):
        client.auth_enable()
    client.user_grant_role("root", "root")
    client.auth_enable()
    try:
        assert client.auth_status().is_enabled
        shop = client.namespace("shop/")
        client.role_add("shop")
        shop.role_grant_permission("shop", EVERYTHING, "readwrite")
        client.role_grant_permission("shop", between("a", "shop/b"), "read")
        client.role_grant_permission("shop", "zoo", "read")
        assert Permission(prefix("shop/"), "readwrite") in client.role_get("shop").permissions
        assert set(shop.role_get("shop").permissions) == {
            Permission(EVERYTHING, "readwrite"),
            Permission(between("", "b"), "read"),
        }
        client.user_add("ann", "old")
        client.user_change_password("ann", "new")
        client.user_grant_role("ann", "shop")
        variables = {"ETCDCTL_ENDPOINTS": cluster.endpoints[0], "ETCDCTL_USER": "ann:new"}
        with Client.from_env(environment=variables).within(PATIENT.timeout_s) as ann:
            since = ann.put("shop/k", "v").header.revision
            assert told(ann.namespace("shop/").history(EVERYTHING, since=since)) == ["k=v"]
            with pytest.raises(PermissionDenied):
                ann.put("shop0", "v")
            with pytest.raises(PermissionDenied):
                list(ann.history(EVERYTHING))
            with pytest.raises(PermissionDenied):
                ann.user_list()
            shop.role_revoke_permission("shop", EVERYTHING)
            with pytest.raises(PermissionDenied):
                ann.put("shop/k", "w")
    finally:
        client.auth_disable()
    assert not client.auth_status().is_enabled
    client.role_delete("shop")
    for name in client.user_list():
        client.user_delete(name)


def test_a_learner_is_added_updated_and_removed(client: Client, cluster: ClusterProcess) -> None:
    (voter,) = client.member_list()
    first, second = (cluster.newcomer(name).peer_url for name in ("first", "second"))
    membership = client.member_add(first, learner=True)
    added = membership.added
    assert added is not None
    assert (added.name, added.peer_urls, added.is_learner) == ("", (first,), True)
    assert set(membership.members) == {voter, added}
    updated = client.member_update(added.member_id, [second])
    assert {member.peer_urls for member in updated.members} == {voter.peer_urls, (second,)}
    for error, method, *arguments in (
        (PeerUrlExists, "member_update", added.member_id, voter.peer_urls),
        (BadMemberUrls, "member_add", "not a URL"),
        (MemberNotFound, "member_remove", 1),
        (MemberNotLearner, "member_promote", voter.member_id),
        (BadLeaderTransferee, "move_leader", added.member_id),
    ):
        with pytest.raises(error):
            getattr(client, method)(*arguments)
    assert client.member_remove(added.member_id).members == (voter,)


def test_a_member_joins_takes_the_lead_and_is_defragmented(program: Program) -> None:
    with ClusterProcess(program) as cluster, Client(cluster.endpoints, timing=PATIENT) as client:
        (founder,) = client.member_list()
        newcomer = cluster.newcomer("second")
        added = client.member_add(newcomer.peer_url, learner=True).added
        assert added is not None
        cluster.join(newcomer)

        def is_promoted() -> bool:
            with suppress(LearnerNotReady):
                return not any(
                    member.is_learner for member in client.member_promote(added.member_id).members
                )
            return False

        wait_until(is_promoted, PATIENT.timeout_s, "the learner is not ready")
        # An etcd member does not campaign until it has applied its own promotion, and the transfer
        # then hangs until its deadline. A write through that member is applied after the promotion.
        with Client(newcomer.endpoint, timing=PATIENT) as promoted:
            wait_until(lambda: not promoted.status().is_learner, PATIENT.timeout_s, "no promotion")
            promoted.put("k", "v")
        # The second transfer has to find a leader that is not among the client's endpoints.
        for member in (added, founder):
            client.move_leader(member.member_id)
            client.get("k")  # a linearizable read waits until this member knows the leader
            assert client.status().leader == member.member_id
        client.defragment(newcomer.endpoint)
        cluster.members[1].kill()
        # On the old connection, the request might be sent before its loss is noticed. grpcio
        # shares connections between the clients of a process.
        with Client(client.endpoints, timing=PATIENT, use_grpcio=False) as fresh:
            with pytest.raises(Unavailable):
                fresh.within(0.3).defragment(newcomer.endpoint)  # no other member takes its place
            assert fresh.status().header.member_id == founder.member_id


def test_a_context_connects_both_clients_with_mutual_tls(tmp_path: Path) -> None:
    files = TlsFiles(tmp_path)
    environment = {"XDG_CONFIG_HOME": str(tmp_path), "ETCDCTL_COMMAND_TIMEOUT": "30s"}

    async def read() -> bytes | None:
        async with AsyncClient.from_env(environment=environment) as client:
            found = await client.get("k")
            return None if found is None else found.value

    with ClusterProcess(KVSTORED, tls=files) as cluster:
        profile = {
            "endpoints": cluster.members[0].secured_endpoint,
            "cacert": str(tmp_path / "ca.pem"),
            "cert": str(tmp_path / "client.pem"),
            "key": str(tmp_path / "client-key.pem"),
        }
        Contexts(environment).add("secure", profile)
        with Client.from_env(context="secure", environment=environment) as client:
            assert client.timeout_s == 30
            client.put("k", "v")
        Contexts(environment).use("secure")
        assert asyncio.run(read()) == b"v"


@pytest.mark.parametrize(
    ("context", "variables", "reason"),
    [
        ("prod", {}, 'there is no context "prod"'),
        (None, {"ETCDCTL_USER": "ann"}, "has no password: set ETCDCTL_PASSWORD"),
        (None, {"ETCDCTL_CACERT": "missing.pem"}, "missing.pem: No such file"),
        (None, {"ETCDCTL_DIAL_TIMEOUT": "2"}, "from ETCDCTL_DIAL_TIMEOUT"),
    ],
)
def test_invalid_settings_name_their_cause(
    context: str | None, variables: dict[str, str], reason: str
) -> None:
    with pytest.raises(InvalidSettings, match=reason):
        Client.from_env(context, environment=variables)
