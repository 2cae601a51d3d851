from collections.abc import Iterator

import pytest

from kvstore.auth import ANONYMOUS, Access, AuthStore, Identity
from kvstore.auth.simple_tokens import digest_of
from kvstore.backend.memory_backend import MemoryBackend
from kvstore.base.errors import (
    AuthenticationFailed,
    AuthRevisionOld,
    NoPasswordUser,
    PermissionDenied,
    RoleNotFound,
    RootRoleMissing,
    RootUserMissing,
    UserExists,
    UserNameEmpty,
    UserNotFound,
)
from kvstore.base.key_range import KeyRange
from kvstore.wire.pb import auth_pb2, rate_limits_pb2

K = KeyRange.single(b"k")


class World:
    """An auth store on a backend; each change has its own transaction."""

    def __init__(self) -> None:
        self.backend = MemoryBackend()
        self.store = AuthStore()
        self.txn = self.backend.begin_write()

    def commit(self) -> None:
        self.txn.commit()
        self.txn = self.backend.begin_write()

    def loaded(self) -> AuthStore:
        """Return the store as a restarted member would load it."""
        self.commit()
        return AuthStore.load(self.txn)

    def user(self, name: str, *roles: str) -> Identity:
        self.store.add_user(self.txn, name, b"hash of " + name.encode(), no_password=False)
        for role in roles:
            self.store.grant_role(self.txn, name, role)
        return Identity(name, self.store.revision)

    def role(self, name: str, kind: int, key: bytes, end: bytes = b"") -> None:
        self.store.add_role(self.txn, name)
        permission = auth_pb2.Permission(permType=kind, key=key, range_end=end)
        self.store.grant_permission(self.txn, name, permission)

    def enabled(self) -> None:
        self.user("root", "root")
        self.store.enable(self.txn)

    def now(self, name: str) -> Identity:
        return Identity(name, self.store.revision)


@pytest.fixture
def world() -> Iterator[World]:
    world = World()
    yield world
    world.txn.abort()


def test_everything_is_permitted_while_authentication_is_off(world: World) -> None:
    world.store.check(ANONYMOUS, Access.WRITE, K)
    world.store.check_root(ANONYMOUS)


def test_authentication_cannot_be_enabled_without_a_root_user(world: World) -> None:
    with pytest.raises(RootUserMissing):
        world.store.enable(world.txn)
    world.user("root")
    with pytest.raises(RootRoleMissing):
        world.store.enable(world.txn)

    world.store.grant_role(world.txn, "root", "root")
    world.store.enable(world.txn)

    assert world.store.is_enabled


def test_a_user_has_the_union_of_its_roles_permissions(world: World) -> None:
    world.role("first", auth_pb2.Permission.READ, b"a", b"m")
    world.role("second", auth_pb2.Permission.READ, b"m", b"z")
    world.user("u", "first", "second")
    world.enabled()

    world.store.check(world.now("u"), Access.READ, KeyRange(b"b", b"y"))

    with pytest.raises(PermissionDenied):
        world.store.check(world.now("u"), Access.WRITE, K)
    with pytest.raises(PermissionDenied):
        world.store.check(world.now("u"), Access.READ, KeyRange(b"b", b"zz"))


def test_a_revoked_role_no_longer_grants_access(world: World) -> None:
    world.role("r", auth_pb2.Permission.READWRITE, b"k")
    world.user("u", "r")
    world.enabled()
    world.store.check(world.now("u"), Access.WRITE, K)

    world.store.revoke_role(world.txn, "u", "r")

    with pytest.raises(PermissionDenied):
        world.store.check(world.now("u"), Access.WRITE, K)


def test_an_identity_from_an_older_auth_revision_is_refused(world: World) -> None:
    world.enabled()
    before = world.now("root")
    world.store.add_role(world.txn, "r")

    with pytest.raises(AuthRevisionOld):
        world.store.check(before, Access.READ, K)
    with pytest.raises(UserNameEmpty):
        world.store.check(ANONYMOUS, Access.READ, K)


def test_a_deleted_role_is_revoked_from_every_user(world: World) -> None:
    world.role("r", auth_pb2.Permission.READ, b"k")
    world.user("u", "r", "root")

    world.store.delete_role(world.txn, "r")

    assert world.store.roles_of("u") == ["root"]
    with pytest.raises(RoleNotFound):
        world.store.permissions_of("r")


def test_a_second_grant_on_a_range_replaces_the_first(world: World) -> None:
    world.role("r", auth_pb2.Permission.READ, b"k", b"l")
    again = auth_pb2.Permission(permType=auth_pb2.Permission.WRITE, key=b"k", range_end=b"l")
    world.store.grant_permission(world.txn, "r", again)

    assert world.store.permissions_of("r") == [again]


def test_a_refused_change_leaves_no_trace(world: World) -> None:
    world.user("u")
    revision, stored = world.store.revision, world.loaded().roles_of("u")

    for change in (
        lambda: world.store.add_user(world.txn, "u", b"", no_password=False),
        lambda: world.store.grant_role(world.txn, "u", "no such role"),
        lambda: world.store.delete_user(world.txn, "no such user"),
    ):
        with pytest.raises((UserExists, RoleNotFound, UserNotFound)):
            change()

    assert world.store.revision == revision
    assert world.loaded().roles_of("u") == stored


def test_users_and_roles_survive_a_reload(world: World) -> None:
    long_name = "n" * 2000
    world.role("r", auth_pb2.Permission.READ, b"k")
    world.role("revision", auth_pb2.Permission.READ, b"k")  # named like an entry of the tree
    world.user("u", "r")
    world.user(long_name, "r")
    world.enabled()

    loaded = world.loaded()

    assert (loaded.is_enabled, loaded.revision) == (True, world.store.revision)
    assert loaded.users() == sorted(["root", "u", long_name])
    assert loaded.roles() == ["r", "revision"]
    assert loaded.roles_of(long_name) == ["r"]
    assert loaded.password_hash("u") == b"hash of u"
    loaded.check(Identity("u", loaded.revision), Access.READ, K)


def test_changing_a_password_invalidates_the_users_tokens(world: World) -> None:
    world.user("u")
    world.enabled()
    world.store.assign_token("u", digest_of("t"), 1, checked_revision=world.store.revision)
    assert world.store.tokens.user_of("t.1", now=0.0, ttl_s=1.0) == "u"

    world.store.change_password(world.txn, "u", b"another")

    assert world.store.tokens.user_of("t.1", now=0.0, ttl_s=1.0) is None


def test_a_password_verified_before_an_auth_change_yields_no_token(world: World) -> None:
    world.user("u")
    world.enabled()
    checked = world.store.revision
    world.store.change_password(world.txn, "u", b"another")

    with pytest.raises(AuthRevisionOld):
        world.store.assign_token("u", digest_of("t"), 1, checked_revision=checked)
    world.store.delete_user(world.txn, "u")
    with pytest.raises(AuthenticationFailed):
        world.store.assign_token("u", digest_of("t"), 1, checked_revision=world.store.revision)


def test_a_user_without_a_password_has_no_hash(world: World) -> None:
    world.store.add_user(world.txn, "u", b"", no_password=True)
    world.enabled()

    with pytest.raises(NoPasswordUser):
        world.store.password_hash("u")


def test_disabling_authentication_invalidates_every_token(world: World) -> None:
    world.enabled()
    world.store.assign_token("root", digest_of("t"), 1, checked_revision=world.store.revision)

    world.store.disable(world.txn)

    assert not world.loaded().is_enabled
    assert len(world.store.tokens) == 0


@pytest.mark.parametrize("name", ["noisy", "n" * 1000])
def test_a_rate_limit_is_stored_beside_its_user_and_not_exported(name: str) -> None:
    world = World()
    world.user(name)
    exported = world.loaded().records()
    limit = rate_limits_pb2.RateLimit(user=name, bytes_per_second=5)

    world.store.set_rate_limit(world.txn, limit)
    assert (world.loaded().rate_limits, world.loaded().records()) == ({name: limit}, exported)
    assert world.store.rate_limit_in_force(name) is None
    world.enabled()
    assert world.store.rate_limit_in_force(name) == limit

    world.store.delete_user(world.txn, name)
    assert world.store.rate_limits == world.loaded().rate_limits == {}


def test_a_user_who_does_not_exist_is_no_administrator() -> None:
    world = World()
    world.enabled()
    with pytest.raises(UserNotFound):
        world.store.check_root(world.now("the name in a certificate"))
