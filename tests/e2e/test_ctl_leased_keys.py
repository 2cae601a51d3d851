"""Commands that rewrite a key keep its lease; those that copy or revert keys spare leased ones."""

import json

import pytest

from kvstore.cli.shell import Shell
from kvstore.client import Client, prefix
from kvstore.ctl.commands import run
from kvstore.ctl.commands.mirrors import Mirror
from tests.support.clusters.process import KVSTORED, ClusterProcess

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def endpoint():
    with ClusterProcess(KVSTORED) as cluster:
        yield cluster.endpoints[0]


@pytest.fixture
def client(endpoint):
    with Client(endpoint) as opened:
        yield opened
        opened.delete(prefix(""))


@pytest.fixture
def ctl(endpoint, capsys):
    def printed(*words):
        assert run([f"--endpoints={endpoint}", *words]) == 0
        return capsys.readouterr()

    return printed


def state(client, folder="a/"):
    """Return the values, with a star if they are leased."""
    kvs = client.namespace(folder).range(prefix(""))
    return {kv.key.decode(): kv.value.decode() + "*" * bool(kv.lease) for kv in kvs}


def test_revert_spares_keys_that_have_or_had_a_lease(client, ctl):
    client.put("a/gone", "old", ttl=600)
    client.put("a/both", "old", ttl=600)
    then = client.put("a/plain", "old").header.revision
    client.delete("a/gone")
    client.put("a/both", "new", ttl=600)
    client.put("a/born", "new", ttl=600)
    client.put("a/plain", "new")
    revert = ("revert", "a/", "--prefix", f"--to={then}", "--yes")
    assert "add --prefix" in ctl("revert", "a/", f"--to={then}", "--yes").err
    out, err = ctl(*revert)
    assert "3 leased keys are left alone" in err
    assert "a/born" not in out
    assert state(client) == {"born": "new*", "both": "new*", "plain": "old"}
    assert "no other key differs" in ctl(*revert).err
    ctl(*revert, "--include-leased")
    assert state(client) == {"gone": "old", "both": "old*", "plain": "old"}


def test_export_and_import_spare_leased_keys(client, ctl, tmp_path):
    client.put("a/plain", "1")
    client.put("a/session", "1", ttl=600)
    out, err = ctl("export", "a/")
    assert json.loads(out) == {"a/plain": "1"}
    assert "1 leased key is left out without --include-leased: a/session" in err
    file = tmp_path / "a.json"
    file.write_text(ctl("export", "a/", "--include-leased").out.replace("1", "2"))
    out, err = ctl("import", str(file))
    assert out == "1 put, 0 unchanged, 1 leased\n"
    assert "a/session" in err
    assert state(client) == {"plain": "2", "session": "1*"}
    ctl("import", str(file), "--include-leased")
    assert state(client) == {"plain": "2", "session": "2*"}


def test_the_shell_keeps_a_lease(client):
    client.put("a/session", "1", ttl=600)
    shell = Shell(client, ())
    for key in ("a/session", "a/new"):
        shell.set(key, "2")
    assert state(client) == {"new": "2", "session": "2*"}


def test_a_mirror_can_leave_leased_keys_out(client):
    client.put("a/plain", "1")
    client.put("a/session", "1", ttl=600)
    warnings = []
    mirror = Mirror(
        client, client, prefix=b"a/", replacement=b"b/", operations_max=2,
        skips_leased=True, warn=warnings.append,
    )  # fmt: skip
    mirror._copy_all()
    assert state(client, "b/") == {"plain": "1"}
    assert warnings == ["leased keys, such as 'a/session', are left out"]
    revision = client.put("a/plain", "2", ttl=600).header.revision
    mirror._write([mirror._change(event) for event in client.history("a/plain", since=revision)])
    assert state(client, "b/") == {}
