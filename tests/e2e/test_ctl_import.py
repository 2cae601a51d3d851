"""`kvstorectl import` with a real server: encodings, atomicity, refusals and failures."""

import codecs
import json
import os
import signal
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest

from kvstore.base.errors import NoLeader, ProposalTimedOut
from kvstore.client import Client, prefix
from kvstore.ctl.commands import run
from tests.support.clusters.process import KVSTORED, ClusterProcess

pytestmark = [pytest.mark.slow]

Import = Callable[..., tuple[int, str, str]]
QUOTA_BYTES = 16 * 1024 * 1024


@pytest.fixture(scope="module")
def endpoint() -> Iterator[str]:
    """A member where anna may read everything, but write only under anna/."""
    with ClusterProcess(
        KVSTORED, flags=["--bcrypt-cost=4", f"--quota-backend-bytes={QUOTA_BYTES}"]
    ) as cluster:
        for command in (
            "user add root:pw",
            "user add anna:pw",
            "role add app",
            "role grant-permission app read a --from-key",
            "role grant-permission app readwrite anna/ --prefix",
            "user grant-role anna app",
            "auth enable",
        ):
            assert run(["--endpoints", cluster.endpoints[0], *command.split()]) == 0
        yield cluster.endpoints[0]


@pytest.fixture(scope="module")
def client(endpoint: str) -> Iterator[Client]:
    with Client(endpoint, user="root", password="pw") as opened:
        yield opened


@pytest.fixture
def import_(
    endpoint: str,
    tmp_path: Path,
    capsys: pytest.CaptureFixture[str],
    monkeypatch: pytest.MonkeyPatch,
) -> Import:
    """Return a function that imports a file; it returns the exit code, stdout and stderr."""
    monkeypatch.chdir(tmp_path)

    def imported(name: str, content: bytes, *flags: str, user: str = "root") -> Any:
        Path(name).write_bytes(content)
        capsys.readouterr()
        code = run([f"--endpoints={endpoint}", f"--user={user}:pw", "import", name, *flags])
        return code, *capsys.readouterr()

    return imported


def stored(client: Client, folder: str) -> dict[str, str]:
    kvs = client.range(prefix(folder)).kvs
    return {kv.key.decode().removeprefix(folder): kv.value.decode() for kv in kvs}


def numbered(folder: str, count: int, **more: str) -> bytes:
    content = {f"{folder}{number:04}": "v" for number in range(count)} | more
    return json.dumps(content, indent=0).encode()


@pytest.mark.parametrize(
    ("name", "text"),
    [
        (".env.local", 'A=café\nB="1\n2"\n'),
        ("a.json", '{"A": "café",\n"B": "1\\n2"}\n'),
        ("a.yml", "A: café\nB: |-\n  1\n  2\n"),
    ],
    ids=["env", "json", "yaml"],
)
def test_a_file_imports_alike_however_it_was_saved(
    import_: Import, client: Client, name: str, text: str
) -> None:
    folder = ("--prefix", f"saved/{name}/")
    assert import_(name, text.encode(), *folder) == (0, "2 put, 0 unchanged\n", "")
    assert stored(client, folder[1]) == {"A": "café", "B": "1\n2"}
    windows = text.replace("\n", "\r\n")
    unchanged = (0, "0 put, 2 unchanged\n", "")
    for saved in (
        windows.encode("utf-8-sig"),
        windows.encode("utf-16"),
        codecs.BOM_UTF16_BE + text.encode("utf-16-be"),
        text.replace("\n", "\r").encode(),
    ):
        assert import_(name, saved, *folder) == unchanged
    code, _, error = import_(name, windows.encode("latin-1"), *folder)
    assert code == 3
    assert f"{name}: line 1 is not UTF-8" in error
    assert "--encoding" in error
    assert import_(name, windows.encode("latin-1"), *folder, "--encoding=cp1252") == unchanged


def test_an_error_names_the_file_and_the_line(import_: Import, client: Client) -> None:
    code, _, error = import_(".env", b"A=1\n\nsecret\n", "--prefix=bad/")
    assert (code, error) == (3, "Error: .env: line 3: expected NAME=VALUE, but there is no =\n")
    assert not stored(client, "bad/")


def test_a_dry_run_names_the_keys_and_writes_nothing(import_: Import, client: Client) -> None:
    client.put("dry/same", "1")
    revision = client.put("dry/other", "1").header.revision
    flags = (".env", b"same=1\nother=2\nnew=3", "--prefix=dry/", "--dry-run")
    assert import_(*flags)[:2] == (0, "~ dry/other\n+ dry/new\n2 put, 1 unchanged\n")
    code, _, error = import_(*flags, user="anna")
    assert code == 0
    assert "would fail: line 2: dry/other: etcdserver: permission denied" in error
    assert client.range("dry/new").header.revision == revision


def test_thousands_of_keys_are_one_transaction(import_: Import, client: Client) -> None:
    assert import_("a.json", numbered("once/", 4096))[:2] == (0, "4096 put, 0 unchanged\n")
    kvs = client.range(prefix("once/")).kvs
    assert (len(kvs), len({kv.mod_revision for kv in kvs})) == (4096, 1)


@pytest.mark.parametrize("count", [130, 4200])
def test_a_forbidden_key_is_named_and_nothing_is_written(
    import_: Import, client: Client, count: int
) -> None:
    code, _, error = import_("a.json", numbered("anna/", count, bob="v"), user="anna")
    assert code == 1
    assert f"a.json: line {count + 2}: bob: etcdserver: permission denied\nNothing was" in error
    assert not stored(client, "anna/")


@pytest.mark.parametrize(
    ("values", "cause"),
    [
        ({"huge": "x" * 3_000_000}, "huge: 3000000 bytes exceed the server's --max-request-bytes"),
        ({f"big{n}": "x" * 2**20 for n in range(17)}, "but the quota leaves"),
    ],
    ids=["request", "quota"],
)
def test_what_cannot_fit_is_found_before_the_first_write(
    import_: Import, client: Client, values: dict[str, str], cause: str
) -> None:
    code, _, error = import_("a.json", numbered("fit/", 200, **values))
    assert code == 1
    assert cause in error
    assert not stored(client, "fit/")


def on_each_write(monkeypatch: pytest.MonkeyPatch, hook: Callable[[int], None]) -> None:
    """Call `hook` with the number of transactions that have changed keys, before each txn."""
    txn, written = Client.txn, []

    def hooked(self: Client, **branches: Any) -> Any:
        hook(len(written))
        before = self.range("any").header.revision
        result = txn(self, **branches)
        if result.header.revision > before:
            written.append(result)
        return result

    monkeypatch.setattr(Client, "txn", hooked)


@pytest.mark.parametrize(
    ("failure", "state"), [(ProposalTimedOut, "unknown (all or none)"), (NoLeader, "not written")]
)
def test_a_failure_midway_says_what_was_written(
    import_: Import,
    client: Client,
    monkeypatch: pytest.MonkeyPatch,
    failure: type[Exception],
    state: str,
) -> None:
    def fail(written: int) -> None:
        if written:
            raise failure

    folder = f"{failure.__name__}/"
    content = json.dumps(dict.fromkeys("abc", "x" * 600_000), indent=0).encode()
    with monkeypatch.context() as patch:
        on_each_write(patch, fail)
        code, _, error = import_("a.json", content, "--prefix", folder)
    assert code == 1
    assert f"\n  written: 1 key, {folder}a (line 2)\n  {state}: " in error
    assert f"{folder}c (line 4)\n" in error.partition("not written: ")[2]
    assert list(stored(client, folder)) == ["a"]
    assert import_("a.json", content, "--prefix", folder)[:2] == (0, "2 put, 1 unchanged\n")


def test_ctrl_c_stops_between_transactions_and_says_where(
    import_: Import, client: Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    on_each_write(monkeypatch, lambda written: os.kill(os.getpid(), signal.SIGINT * written))
    content = json.dumps(dict.fromkeys("abc", "x" * 600_000), indent=0).encode()
    code, _, error = import_("a.json", content, "--prefix=stop/")
    assert code == 5
    assert "written: 2 keys, stop/a (line 2) to stop/b (line 3)\n  not written: 1 key" in error
    assert list(stored(client, "stop/")) == ["a", "b"]


def test_names_that_env_changed_go_back_to_their_keys(import_: Import, client: Client) -> None:
    client.put("x/db/host", "a")
    client.put("x/1", "one")
    content = b"_1=one\ndb_host=b\ndb_port=1\n"
    _, output, error = import_(".env", content, "--prefix=x/")
    assert output == "2 put, 1 unchanged\n"
    assert "line 2: db_host is taken as the existing key x/db/host" in error
    assert stored(client, "x/") == {"1": "one", "db/host": "b", "db_port": "1"}
    client.put("x/db.host", "c")
    code, _, error = import_(".env", content, "--prefix=x/")
    assert code == 3
    assert "could be the key x/db.host or x/db/host" in error
    assert import_(".env", content, "--prefix=x/", "--exact-names")[0] == 0
    assert stored(client, "x/db_") == {"host": "b", "port": "1"}


def test_a_prefix_that_the_names_already_have_gets_a_warning(import_: Import) -> None:
    assert "keys such as y/y/a" in import_("a.json", b'{"y/a": "1"}', "--prefix=y/")[2]
