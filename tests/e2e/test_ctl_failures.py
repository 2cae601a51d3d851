"""What `kvstorectl` reports, and what it preserves, when a command fails on its way."""

import re
import shlex
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest
from click.testing import CliRunner

from kvstore.cli.migrate import migrate
from kvstore.cli.shell import Shell
from kvstore.client import Client, Put, prefix
from kvstore.ctl.commands import checks
from tests.support.clusters.process import KVSTORED, ClusterProcess
from tests.support.ports import free_ports
from tests.support.tools.commands import ctl_in_process
from tests.support.tools.ctl_zygote import CtlZygote
from tests.support.tools.terminal import Terminal

pytestmark = pytest.mark.slow

CTL = (sys.executable, "-m", "kvstore.cli.control")
ANN = "--user ann:secret"


@pytest.fixture(scope="module")
def endpoint() -> Iterator[str]:
    with ClusterProcess(KVSTORED, flags=["--bcrypt-cost=4"]) as cluster:
        for line in (
            "user add root:secret",
            "user grant-role root root",
            "user add ann:secret",
            "role add limited",
            "user grant-role ann limited",
            "role grant-permission limited read read/ --prefix",
            "role grant-permission limited write copy/a",
            "role grant-permission limited readwrite env/DB_HOST",
        ):
            assert ctl_in_process(cluster.endpoints[0], line)[0] == 0
        yield cluster.endpoints[0]


@pytest.fixture
def client(endpoint: str) -> Iterator[Client]:
    with Client(endpoint) as opened:
        yield opened
        opened.delete(prefix(""))


@pytest.fixture
def root(endpoint: str, client: Client) -> Iterator[Client]:
    """Turn authentication on, and yield root's client."""
    client.auth_enable()
    with Client(endpoint, user="root", password="secret") as opened:
        yield opened
        opened.auth_disable()


@pytest.fixture(autouse=True)
def own_files(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))


@pytest.mark.parametrize(
    ("line", "success", "failure"),
    [
        ("endpoint status", "UP, ", "Failed to get the status of endpoint DOWN"),
        ("endpoint hashkv", "UP, ", "Failed to get the hash of endpoint DOWN"),
        ("endpoint health", "UP is healthy", "DOWN is unhealthy"),
        ("defrag", "Finished defragmenting etcd member[UP]", "Failed to defragment"),
    ],
)
def test_a_member_that_is_down_does_not_hide_the_others(
    line: str, success: str, failure: str, endpoint: str
) -> None:
    closed = f"127.0.0.1:{free_ports(1)[0]}"
    for timeout in ("200ms", "5s"):  # the longer one is for a machine that stalled
        code, printed = ctl_in_process(
            f"{closed},{endpoint}", f"{line} --command-timeout {timeout}"
        )
        if printed.count("deadline exceeded") == 1 + ("hashkv" in line):
            break
    assert code == 1
    assert success.replace("UP", endpoint) in printed
    assert failure.replace("DOWN", closed) in printed


@pytest.mark.parametrize(
    "line", ["endpoint health -w protobuf", "endpoint status -w protobuf", "user list -w fields"]
)
def test_an_unsupported_format_is_named(line: str, endpoint: str) -> None:
    expected = f"Error: {line.rsplit(maxsplit=1)[-1]} not supported as output format\n"
    assert ctl_in_process(endpoint, line) == (4, expected)


@pytest.mark.usefixtures("root")
def test_a_member_is_healthy_although_the_user_may_not_read(endpoint: str) -> None:
    code, printed = ctl_in_process(endpoint, f"endpoint health {ANN}")
    assert (code, printed.split()[:3]) == (0, [endpoint, "is", "healthy:"])


def test_a_snapshot_that_cannot_be_saved_or_read_is_an_error(endpoint: str) -> None:
    code, printed = ctl_in_process(endpoint, "snapshot save missing/backup.db")
    assert code == 5
    assert re.match("Error: could not save the snapshot: .*missing.*No such file", printed)
    assert ctl_in_process(endpoint, "snapshot save backup.db")[0] == 0
    assert ctl_in_process(endpoint, "snapshot status backup.db -w protobuf")[0] == 4
    damaged = bytearray(Path("backup.db").read_bytes())
    damaged[100] ^= 1
    Path("backup.db").write_bytes(damaged)
    code, printed = ctl_in_process(endpoint, "snapshot status backup.db")
    assert code == 1
    assert re.match("Error: .*(sha256|checksum|damaged)", printed), printed


@pytest.mark.parametrize(
    ("value", "editor", "message", "kept"),
    [
        (b"\xff", "true", "not valid UTF-8", []),
        (b"old", "./missing", "cannot start the editor (./missing: No such file", []),
        (b"old", "'vi", "cannot start the editor (No closing quotation); set EDITOR", []),
        (b"old", """sh -c 'echo new > "$0"; exit 3'""", "code 3; your text is in", ["new\n"]),
        (b"old", """sh -c 'echo new > "$0"'""", "permission denied", ["new\n"]),
    ],
)
def test_a_failed_edit_keeps_the_value_and_what_was_typed(  # noqa: PLR0913, PLR0917  # a table
    value: bytes,
    editor: str,
    message: str,
    kept: list[str],
    endpoint: str,
    root: Client,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setenv("VISUAL", editor)
    root.put("read/a", value)
    code, printed = ctl_in_process(endpoint, f"edit read/a {ANN}")
    assert code != 0
    assert message in printed
    assert [kv.value for kv in root.scan(prefix(""))] == [value]
    files = [*Path.cwd().iterdir()]
    assert [file.read_text() for file in files] == kept
    assert all(str(file) in printed for file in files)


def test_a_revert_that_is_declined_or_too_large_changes_nothing(
    endpoint: str, client: Client
) -> None:
    before = client.put("other", "").header.revision
    client.txn(success=[Put(f"app/{number}", "") for number in range(128)])
    code, printed = ctl_in_process(endpoint, f"revert app/ --prefix --to {before} --yes")
    assert code == 128
    assert "128 keys differ, but a transaction is limited to 127" in printed
    command = [*CTL, "--endpoints", endpoint, "revert", "app/0", "--to", str(before)]
    with Terminal(command) as person:
        person.wait_for("Change 1 key?")
        person.type("n\n")
        assert person.ended() == 5
    assert client.range(prefix("app/"), count_only=True).count == 128


def test_keys_with_one_name_are_not_exported_as_variables(endpoint: str, client: Client) -> None:
    client.txn(success=[Put("db/host", "1"), Put("db-host", "2")])
    code, printed = ctl_in_process(endpoint, "export db --format env")
    assert (code, printed[:7]) == (1, "Error: ")
    assert "db/host" in printed
    assert "db-host" in printed


def test_an_import_needs_no_right_to_list_other_keys(endpoint: str, root: Client) -> None:
    Path("app.env").write_text("DB_HOST=db1\n")
    code, printed = ctl_in_process(endpoint, f"import app.env --prefix env/ {ANN}")
    assert code == 0, printed
    assert [(kv.key, kv.value) for kv in root.scan(prefix(""))] == [(b"env/DB_HOST", b"db1")]


def test_a_mirror_never_prunes_its_own_source(endpoint: str, client: Client) -> None:
    client.txn(success=[Put("app/a", "1"), Put("app/old/b", "2")])
    line = f"make-mirror {endpoint} --prefix app/old/ --dest-prefix app/ --prune"
    expected = "Error: --prune would delete the source's own keys\n"
    assert ctl_in_process(endpoint, line) == (128, expected)
    assert client.range(prefix(""), count_only=True).count == 2


@pytest.mark.parametrize(("flag", "copied"), [("", [b"copy/a"]), ("--prune", [])])
def test_a_mirror_needs_to_read_the_destination_only_to_prune(
    flag: str, copied: list[bytes], endpoint: str, root: Client
) -> None:
    root.txn(success=[Put("read/a", "1"), Put("read/b", "2")])  # ann may not write copy/b
    line = f"make-mirror {endpoint} --prefix read/ --dest-prefix copy/ --dest-user ann:secret"
    code, printed = ctl_in_process(endpoint, f"{line} {ANN} {flag}")
    assert (code, printed.splitlines()[-1]) == (1, "Error: etcdserver: permission denied")
    assert ("could not check the destination" in printed) == bool(copied)
    assert [kv.key for kv in root.scan(prefix("copy/"))] == copied


@pytest.fixture
def small_loads(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(checks._DATASCALE, "s", (20, 2))
    monkeypatch.setitem(checks._PERF, "s", (20, 2))
    monkeypatch.setattr(checks, "DURATION_S", 1)


@pytest.mark.usefixtures("small_loads")
def test_a_load_test_deletes_only_its_own_keys(endpoint: str, client: Client) -> None:
    client.put("app/a", "1")
    code, printed = ctl_in_process(endpoint, "check datascale --prefix app/")
    assert code == 3
    assert 'prefix "app/" has keys' in printed
    code, printed = ctl_in_process(endpoint, "check datascale --auto-compact --auto-defrag")
    assert code == 0
    assert "PASS: Approximate system memory used" in printed
    assert [kv.key for kv in client.scan(prefix(""))] == [b"app/a"]


@pytest.mark.usefixtures("small_loads", "root")
@pytest.mark.parametrize("name", ["perf", "datascale"])
def test_a_load_test_whose_writes_are_refused_fails(name: str, endpoint: str) -> None:
    code, printed = ctl_in_process(endpoint, f"check {name} --prefix read/ {ANN}")
    assert code == 1
    assert "FAIL: ERROR(etcdserver: permission denied) -> " in printed
    assert "FAIL: Cleanup failed during key deletion" in printed


def test_a_command_that_fails_is_reported_and_its_lock_released(
    endpoint: str, client: Client
) -> None:
    revision = client.put("a", "1").header.revision
    with CtlZygote() as shell:
        for line, code, message in (
            ("lock job ./missing", 1, 'exec: "./missing": No such file'),
            ("lock job sh -c 'kill -9 $$'", 255, "signal: killed"),
            (f"watch a --rev {revision} -- false", 1, '["false"] error (exit status 1)'),
            (f"watch a --rev {revision} -- ./missing", 1, "error (No such file"),
        ):
            ended, printed = shell.run(["--endpoints", endpoint, *shlex.split(line)], None)
            assert ended == code, printed
            assert message in printed
            assert not client.range(prefix("job")).kvs


def test_a_command_that_fails_ends_an_interactive_watch(endpoint: str, client: Client) -> None:
    revision = client.put("a", "1").header.revision
    with Terminal([*CTL, "--endpoints", endpoint, "watch", "-i"]) as terminal:
        terminal.type(f"watch a --rev {revision} -- false\n")
        assert terminal.ended() == 1
        assert '["false"] error (exit status 1)' in terminal.text


def test_an_invalid_line_does_not_end_an_interactive_watch(endpoint: str) -> None:
    lines = ["watch a --nonsense", "watch a --help", "watch --prefix"]
    code, printed = ctl_in_process(endpoint, "watch -i", "\n".join([*lines, ""]))
    assert code == 3  # for the end of the input
    assert [line.partition(" (")[0] for line in printed.splitlines()[:-1]] == [
        f"Invalid command {line}" for line in lines
    ]


def test_the_shell_survives_bad_lines_and_refused_completions(
    endpoint: str, root: Client, capsys: pytest.CaptureFixture[str]
) -> None:
    root.put("secret/a", "")
    with Client(endpoint, user="ann", password="secret") as ann:
        shell = Shell(ann, ["--endpoints", endpoint])
        shell.run("get 'open")
        assert capsys.readouterr().err == "Error: No closing quotation\n"
        assert not [*shell.completions("get secret/")]
        assert not [*shell.completions("get read/a\\")]


def test_commands_that_need_the_leader_find_it_or_say_that_there_is_none() -> None:
    with ClusterProcess(KVSTORED, 2) as cluster, Client(cluster.endpoints[0]) as first:
        first.put("a", "")  # waits for a leader
        status = first.status()
        follower, leader = cluster.members[:: -1 if status.leader == status.header.member_id else 1]
        assert ctl_in_process(follower.endpoint, "cluster-version raise")[0] == 0
        with_one_down = f"127.0.0.1:{free_ports(1)[0]},{leader.endpoint}"
        assert ctl_in_process(with_one_down, "--command-timeout 3s cluster-version raise")[0] == 0
        leader.kill()
        with Client(follower.endpoint) as client:
            follower.wait_for(lambda: not client.status().leader, "without a leader", 60)
        assert ctl_in_process(follower.endpoint, "cluster-version raise") == (
            1,
            "Error: the cluster has no leader: start a quorum of its members\n",
        )
        assert ctl_in_process(follower.endpoint, "move-leader 1") == (
            128,
            f"Error: no leader endpoint given at [{follower.endpoint}]\n",
        )


@pytest.mark.usefixtures("root")
def test_a_migration_with_a_wrong_password_says_so(endpoint: str) -> None:
    ended = CliRunner().invoke(
        migrate, ["--endpoints", endpoint, "--user", "ann:wrong", endpoint], catch_exceptions=False
    )
    assert ended.exit_code == 1
    assert "authentication failed" in ended.stderr


@pytest.mark.usefixtures("root")
def test_a_watch_with_a_wrong_password_does_not_wait(endpoint: str) -> None:
    code, printed = ctl_in_process(endpoint, "watch a --user ann:wrong")
    assert code == 2
    assert "authentication failed" in printed
