"""`kvstore migrate` from a real etcd. tests/interop/test_migration.py adds faults and load."""

import json
from pathlib import Path
from urllib.request import urlopen

import pytest
from click.testing import CliRunner

from kvstore.base.errors import AuthRevisionOld, Corrupt, Standby
from kvstore.cli.migrate import migrate
from kvstore.client import EVERYTHING, Client, Delete, Put, Txn, from_key, prefix
from tests.support.clusters.etcd import real_etcd
from tests.support.clusters.restored import QUICK, restored_kvstore
from tests.support.tools.migrating import confirm, line_with, migrating, save, take_over, with_users

pytestmark = [pytest.mark.slow, pytest.mark.etcd]


def write_every_kind_of_revision(client: Client) -> None:
    client.grant(500, lease_id=7)
    for start in range(0, 400, 100):
        numbers = range(start, start + 100)
        client.txn(success=[Put(f"a/{n:03}", "v", lease=7 * (n % 2)) for n in numbers])
    client.revoke(7)  # 200 scattered keys
    client.grant(900, lease_id=7)
    client.put("reused", "v", lease=7)
    client.txn(success=[Delete(prefix("a/3")), Delete(prefix("a/0")), Delete(prefix("a/1"))])
    client.txn(success=[Txn(success=[Put("b", "v")]), Txn(success=[Delete("b")])])
    client.put("z", "old")
    client.txn(success=[Delete(from_key("y")), Put("z", "new")])
    client.txn(success=[Txn(success=[Put(f"n/{a}/{b}", "v") for b in range(99)]) for a in "xyz"])
    client.grant(700, lease_id=8)


def contents(client: Client, since: int) -> object:
    hashed = client.hash_kv()
    return (
        (hashed.hash, hashed.compact_revision, hashed.hash_revision),
        list(client.history(EVERYTHING, since=since)),
        {lease: client.time_to_live(lease).granted_ttl_s for lease in client.leases()},
        [client.user_get(name) for name in client.user_list()],
        [client.role_get(name) for name in client.role_list()],
    )


def test_a_standby_follows_etcd_and_takes_over_with_equal_contents(tmp_path: Path) -> None:
    with real_etcd(flags=QUICK) as etcd, Client(etcd.endpoints) as old:
        compacted = old.put("first", "v").header.revision
        standby = restored_kvstore(save(old, tmp_path / "seed"), is_standby=True)
        write_every_kind_of_revision(old)
        with (
            standby,
            Client(standby.endpoints) as new,
            migrating("--endpoints", *etcd.endpoints, *standby.endpoints, "--confirm") as command,
        ):
            line_with(command, "verified: HashKV")
            with pytest.raises(Standby):
                new.put("too early", "v")
            with migrating("--endpoints", *standby.endpoints, *etcd.endpoints) as mistaken:
                line_with(mistaken, "swapped")
            old.compact(compacted)
            old.role_add("readers")
            old.role_grant_permission("readers", prefix("a/"), "read")
            old.user_add("bob", "pw")
            old.user_grant_role("bob", "readers")
            last = old.put("last", "v").header.revision
            line_with(command, "copying users")

            assert f"revision {last}," in confirm(command)

            assert contents(new, compacted) == contents(old, compacted)
            with pytest.raises(Corrupt):
                old.delete("last")
            assert new.put("next", "v").header.revision == last + 1


def test_mistakes_leave_the_standby_as_it_is(tmp_path: Path) -> None:
    def output(source: str, destination: str, *flags: str) -> str:
        result = CliRunner().invoke(migrate, ["--endpoints", source, destination, *flags])
        assert result.exit_code
        return result.output

    with real_etcd(flags=QUICK) as etcd, Client(etcd.endpoints) as old:
        standby = restored_kvstore(save(old, tmp_path / "seed"), is_standby=True)
        with standby, Client(standby.endpoints) as new:
            (source,), (destination,) = etcd.endpoints, standby.endpoints
            both = f"{source},{destination}"
            assert "must list only etcd's members" in output(both, destination)
            assert "from the same file, with --standby" in output(source, both)
            assert "such as 5s" in output(source, destination, "--max-pause=5")
            assert "use --take-over" in output(source, destination, "--without-source")
            unconfirmed = output(source, destination, "--without-source", "--confirm")
            assert "without a confirmation" in unconfirmed
            with pytest.raises(Standby):
                new.put("too early", "v")


def test_a_takeover_keeps_every_permission_and_revives_no_token(tmp_path: Path) -> None:
    (tmp_path / "jwt.key").write_text("k" * 64)
    flags = [*QUICK, f"--auth-token=jwt,sign-method=HS256,priv-key={tmp_path / 'jwt.key'},ttl=1h"]
    with real_etcd(flags=flags) as etcd, with_users(etcd.endpoints) as old:
        standby = restored_kvstore(save(old, tmp_path / "seed"), flags=flags, is_standby=True)
        # After a permission on the first key, etcd keeps both of those on the prefix.
        old.role_grant_permission("app", "/jobs", "read")
        old.role_grant_permission("app", prefix("/jobs"), "write")
        old.role_grant_permission("app", prefix("/jobs"), "read")
        assert len(old.role_get("app").permissions) == 3
        for _ in range(20):
            old.user_add("short-lived", "secret")
            old.user_delete("short-lived")
        token = token_of(etcd.endpoints[0], "app")
        old.user_change_password("app", "changed")
        with standby:
            take_over(etcd.endpoints, standby.endpoints)
            with Client(standby.endpoints, user="app", password="changed") as app:
                app.put("/jobs/1", "v")
            with Client(standby.endpoints, token=token) as stale, pytest.raises(AuthRevisionOld):
                stale.put("/jobs/1", "stale")
            with Client(standby.endpoints, user="root", password="secret") as new:
                assert new.auth_status().revision >= old.auth_status().revision
                assert new.role_list() == old.role_list()


def token_of(endpoint: str, user: str) -> str:
    body = json.dumps({"name": user, "password": "secret"}).encode()
    with urlopen(f"http://{endpoint}/v3/auth/authenticate", body, timeout=30) as response:
        return str(json.load(response)["token"])
