"""make-mirror between kvstore and a real etcd, in both directions."""

import subprocess
import sys
import threading
from collections.abc import Iterator
from contextlib import contextmanager

import pytest

from kvstore.client import Client, Delete, Put
from kvstore.client import prefix as prefix_of
from kvstore.ctl.commands.mirrors import Mirror
from kvstore.ctl.failure import Stop
from tests.support.clusters.process import KVSTORED, ClusterProcess, Program

pytestmark = [pytest.mark.slow, pytest.mark.etcd]


@pytest.fixture(scope="module")
def clusters(reference_etcd: Program) -> Iterator[dict[str, str]]:
    with ClusterProcess(KVSTORED, 1) as ours, ClusterProcess(reference_etcd, 1) as theirs:
        yield {"kvstore": ours.endpoints[0], "etcd": theirs.endpoints[0]}


@contextmanager
def mirroring(
    source: str, destination: str, *, prefix: bytes, replacement: bytes, after: int = 0
) -> Iterator[Mirror]:
    with Client(source) as reading, Client(destination) as writing:
        mirror = Mirror(reading, writing, prefix=prefix, replacement=replacement, operations_max=2)
        thread = threading.Thread(target=_run, args=(mirror, after), daemon=True)
        thread.start()
        try:
            yield mirror
        finally:
            reading.close()
            thread.join(10)


def _run(mirror: Mirror, after: int) -> None:
    try:
        mirror.run(after=after)
    except Exception:  # its client was closed
        return


def wait_for(client: Client, key: bytes, value: bytes) -> None:
    with client.watch(prefix_of(b""), start_revision=1) as watch:
        for event in watch:
            if (event.kv.key, event.kv.value) == (key, value):
                return


@pytest.mark.parametrize(("source", "destination"), [("kvstore", "etcd"), ("etcd", "kvstore")])
def test_a_mirror_copies_existing_keys_and_follows_changes(
    clusters: dict[str, str], source: str, destination: str
) -> None:
    name = source.encode()
    with Client(clusters[source]) as origin, Client(clusters[destination]) as copy:
        for number in range(3):
            origin.put(b"from/%s/%d" % (name, number), b"old")
        with mirroring(
            clusters[source], clusters[destination], prefix=b"from/" + name, replacement=name
        ):
            wait_for(copy, name + b"/2", b"old")
            puts = [Put(b"from/%s/%d" % (name, number), b"new") for number in range(3, 8)]
            origin.txn(success=[*puts, Delete(b"from/%s/0" % name)])
            origin.put(b"from/%s/last" % name, b"new")
            wait_for(copy, name + b"/last", b"new")
        found = copy.range(prefix_of(name + b"/")).kvs
    expected = {b"%s/%d" % (name, number): b"old" if number < 3 else b"new" for number in range(8)}
    del expected[name + b"/0"]
    assert {kv.key: kv.value for kv in found} == {**expected, name + b"/last": b"new"}


def test_more_than_a_page_is_copied_as_of_one_revision(clusters: dict[str, str]) -> None:
    count = 1001  # a scan reads at most 1000 keys per page
    with Client(clusters["kvstore"]) as origin, Client(clusters["etcd"]) as copy:
        for begin in range(0, count, 100):
            numbers = range(begin, min(begin + 100, count))
            origin.txn(success=[Put(b"many/%04d" % number, b"v") for number in numbers])
        with mirroring(
            clusters["kvstore"], clusters["etcd"], prefix=b"many/", replacement=b"many/"
        ):
            origin.put(b"many/x", b"end")
            wait_for(copy, b"many/x", b"end")
        assert copy.range(prefix_of("many/"), count_only=True).count == count + 1


def test_a_mirror_that_starts_at_a_revision_keeps_the_names_of_the_keys(
    clusters: dict[str, str],
) -> None:
    with Client(clusters["kvstore"]) as origin, Client(clusters["etcd"]) as copy:
        revision = origin.put(b"named/a", b"v").header.revision
        twice = ",".join([clusters["etcd"]] * 2)  # the destination may be a list
        words = ["make-mirror", "--prefix", "named/", "--rev", str(revision), twice]
        command = [sys.executable, "-m", "kvstore.cli.control", "--endpoints", clusters["kvstore"]]
        with subprocess.Popen([*command, *words]) as mirror:
            wait_for(copy, b"named/a", b"v")
            mirror.kill()
        assert copy.get(b"a") is None


def test_a_mirror_that_starts_at_a_revision_skips_older_changes(
    clusters: dict[str, str],
) -> None:
    with Client(clusters["kvstore"]) as origin, Client(clusters["etcd"]) as copy:
        origin.put(b"rev/old", b"v")
        after = origin.put(b"rev/older", b"v").header.revision
        origin.put(b"rev/young", b"v")
        with mirroring(
            clusters["kvstore"], clusters["etcd"], prefix=b"rev/", replacement=b"", after=after
        ):
            wait_for(copy, b"young", b"v")
        assert copy.get(b"old") is None


@pytest.mark.parametrize("prunes", [False, True])
def test_a_mirror_deletes_what_its_source_has_deleted_and_warns_of_the_rest(
    clusters: dict[str, str], prunes: bool
) -> None:
    start, warnings = b"back%d/" % prunes, list[str]()
    with Client(clusters["kvstore"]) as origin, Client(clusters["etcd"]) as copy:
        origin.put(start + b"deleted", b"v")
        origin.delete(start + b"deleted")
        origin.put(start + b"leased", b"v", ttl=600)
        copy.txn(success=[Put(start + b"deleted", b"v"), Put(start + b"own", b"v")])
        Mirror(
            origin, copy, prefix=start, replacement=start, operations_max=2,
            prunes=prunes, warn=warnings.append,
        )._copy_all()  # fmt: skip
        left = [kv.key.removeprefix(start) for kv in copy.range(prefix_of(start))]
    assert left == ([b"leased"] if prunes else [b"leased", b"own"])
    assert "already has 2 keys" in warnings[0]
    assert any("1 keys exist only" in warning for warning in warnings) != prunes
    assert "leases are not mirrored" in warnings[-1]


def test_an_empty_source_prunes_nothing(clusters: dict[str, str]) -> None:
    with Client(clusters["kvstore"]) as origin, Client(clusters["etcd"]) as copy:
        copy.put(b"swapped/k", b"v")
        mirror = Mirror(
            origin, copy, prefix=b"swapped/", replacement=b"swapped/", operations_max=2, prunes=True
        )
        with pytest.raises(Stop, match="the source has no keys"):
            mirror._copy_all()
        assert copy.get(b"swapped/k") is not None


@pytest.mark.parametrize("name", ["kvstore", "etcd"])
def test_a_mirror_refuses_to_copy_its_own_writes(clusters: dict[str, str], name: str) -> None:
    with Client(clusters[name]) as client:
        client.put(b"self/lock", b"v", ttl=600)
        before = client.get(b"self/lock"), client.leases()
        for replacement in (b"self/", b"self/copy/"):
            mirror = Mirror(
                client, client, prefix=b"self/", replacement=replacement, operations_max=2
            )
            with pytest.raises(Stop, match="the destination is the source"):
                mirror.run(after=0)
        assert (client.get(b"self/lock"), client.leases()) == before
        with mirroring(clusters[name], clusters[name], prefix=b"self/", replacement=b"beside/"):
            wait_for(client, b"beside/lock", b"v")
        one, other = client.namespace("one/"), client.namespace("other/")
        one.put(b"k", b"v")
        assert not Mirror(
            one, other, prefix=b"", replacement=b"", operations_max=2
        )._is_one_cluster()
