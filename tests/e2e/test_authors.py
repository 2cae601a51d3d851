"""Who changed a key: on real members, through every way of writing, and from their backup."""

import base64
import json
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from dataclasses import replace
from http.client import HTTPConnection
from pathlib import Path

import pytest

from kvstore.base.cluster_version import AUTHORS
from kvstore.client import EVERYTHING, Author, Client, PermissionDenied, RequestRefused, prefix
from kvstore.client.calls import Call
from kvstore.wire.pb import revisions_pb2
from tests.e2e.backups import wait_for_backup
from tests.e2e.test_ctl_history import at_terminal
from tests.support.clusters.process import KVSTORED, ClusterProcess, wait_until
from tests.support.tools.commands import ctl

pytestmark = pytest.mark.slow

MALLORY = "mal\x1b[2J\tlory"


def authors_of(client, keys):
    changes = [event.kv for event in client.history(keys)]
    found = client.revision_authors(changes)
    return [found.get(kv.mod_revision) for kv in changes]


def post(endpoint, path, **fields):
    """Send a request to the gateway; return the author that it must have."""
    host, port = endpoint.split(":")
    with closing(HTTPConnection(host, int(port), timeout=30)) as connection:
        connection.request("POST", f"/v3/{path}", json.dumps(fields))
        address = f"{host}:{connection.sock.getsockname()[1]}"
        assert connection.getresponse().status == 200
    return Author("address", address)


def encoded(text):
    return base64.b64encode(text.encode()).decode()


def wait_for_version(cluster):
    def has_risen():
        versions = (member.metric("kvstore_cluster_version") for member in cluster.members)
        return min(versions) >= AUTHORS

    wait_until(has_risen, 60, "the cluster version did not rise")


def test_all_members_name_the_address_of_each_client_also_after_a_kill():
    with ClusterProcess(KVSTORED, 3) as cluster, Client(cluster.endpoints) as client:
        wait_for_version(cluster)
        first, second, _ = cluster.endpoints
        revoked, held, short = (client.grant(ttl_s).lease_id for ttl_s in (600, 600, 5))
        expected = [
            post(first, "kv/put", key=encoded("short"), lease=short),
            Author("lease expiry", ""),
        ]
        with client.watch("short", start_revision=2) as watch:
            next(event for event in watch if event.is_delete)
        expected += [
            post(second, "kv/put", key=encoded("key"), value=encoded("v"), lease=revoked),
            post(first, "lease/revoke", ID=revoked),
            post(second, "lock/lock", name=encoded("lock"), lease=held),
            post(first, "election/campaign", name=encoded("vote"), lease=held),
            post(second, "kv/deleterange", key=encoded("lock"), range_end=encoded("locl")),
        ]
        assert authors_of(client, EVERYTHING) == expected

        def write(number):
            return post(first, "kv/put", key=encoded(f"many/{number}"), value=encoded("v"))

        with ThreadPoolExecutor(8) as threads:  # their puts share batches
            writers = list(threads.map(write, range(80)))
        many = client.namespace("many/")
        kvs = [many.get(str(number)) for number in range(80)]
        assert many.revision_authors(kvs) == {
            kv.mod_revision: writer for kv, writer in zip(kvs, writers, strict=True)
        }

        everything = authors_of(client, EVERYTHING)
        cluster.members[0].kill()
        cluster.members[0].start()
        cluster.wait_until_healthy()
        ctl("--endpoints", second, "defrag")
        for endpoint in cluster.endpoints:
            with Client(endpoint) as single:
                assert authors_of(single, EVERYTHING) == everything


def test_users_are_named_to_those_who_may_read_the_key_and_by_the_backup(tmp_path: Path):
    target = tmp_path / "backup"
    flags = ["--bcrypt-cost=4", f"--backup-target={target}", "--backup-interval=100ms"]
    with ClusterProcess(KVSTORED, flags=flags) as cluster:
        wait_for_version(cluster)
        wait_for_backup(cluster, 1)
        (endpoint,) = cluster.endpoints
        with Client(endpoint) as client:
            for name in ("root", MALLORY):
                client.user_add(name, "hunter2")
                client.role_add(name)
                client.user_grant_role(name, name)
            client.role_grant_permission(MALLORY, prefix("app/"), "readwrite")
            client.auth_enable()
        with (
            Client(endpoint, user="root", password="hunter2") as root,
            Client(endpoint, user=MALLORY, password="hunter2") as mallory,
        ):
            root.put("secret", "swordfish")
            root.put("app/a", "swordfish")
            mallory.delete(prefix("app/"))
            with pytest.raises(PermissionDenied):
                mallory.delete("secret")
            assert authors_of(mallory, "app/a") == [Author("user", "root"), Author("user", MALLORY)]
            secret = root.get("secret")
            with pytest.raises(PermissionDenied):
                mallory.revision_authors([secret])
            assert mallory.revision_authors([replace(secret, key=b"app/a")]) == {}
            assert (
                mallory.revision_authors([replace(secret, key=b"app/", mod_revision=2**62)]) == {}
            )
            request = revisions_pb2.AuthorsRequest(changes=[revisions_pb2.KeyChange()] * 1001)
            path = "/kvstorepb.Revisions/Authors"
            with pytest.raises(RequestRefused, match="at most 1000"):
                root.exchange(Call(path, request, revisions_pb2.AuthorsResponse, bool))

            words = ("--user=root:hunter2", "history", "app/a")
            lines = ctl("--endpoints", endpoint, *words, "--authors").splitlines()
            assert [line.split("\t")[4:] for line in lines] == [["root"], [r"mal\x1b[2J\tlory"]]
            last = json.loads(ctl("--endpoints", endpoint, *words, "--limit=1", "-w", "json"))
            assert (last["author"], last["author_kind"]) == (r"mal\x1b[2J\tlory", "user")
            with at_terminal(endpoint, *words) as person:
                assert person.ended() == 0
            assert "AUTHOR" in person.text
            assert r"mal\x1b[2J\tlory" in person.text

            revision = root.put("later", "swordfish").header.revision
            root.compact(revision, physical=True)
            assert root.revision_authors([secret]) == {2: Author("user", "root")}
            wait_for_backup(cluster, revision)
    said = ctl("audit", str(target))
    assert not any(word in said for word in ("swordfish", "hunter2", "$2", "\x1b"))
    rows = [line.split("\t")[1:] for line in said.splitlines()]
    assert ["4", r"mal\x1b[2J\tlory", "delete", "deleted", "app/a"] in rows
    assert ["-", r"mal\x1b[2J\tlory", "delete", "denied", "secret"] in rows
    granted = next(row for row in rows if "role grant-permission" in row)
    assert granted[1].startswith("127.0.0.1:")
    assert granted[4] == r"role mal\x1b[2J\tlory, readwrite, prefix app/"
