"""Input that `kvstorectl` refuses before it contacts a server."""

import getpass
from pathlib import Path

import pytest

from kvstore.ctl.commands import run
from tests.support.ports import free_ports
from tests.support.tools.commands import ctl_in_process


@pytest.fixture(scope="module")
def closed() -> str:
    return f"127.0.0.1:{free_ports(1)[0]}"


@pytest.fixture(autouse=True)
def own_files(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))


@pytest.mark.parametrize(
    ("line", "code", "message"),
    [
        ("alarm disarm x", 128, "accepts no arguments"),
        ("audit . --since 9000-01-01T00:00:00Z", 128, "is in the future"),
        ("audit . -w fields", 4, "fields not supported"),
        ("backup list s3://", 128, "s3://"),
        ("check perf --load q", 4, "unknown load option q"),
        ("context add ../prod", 128, "invalid context name"),
        ("downgrade enable 3.6 3.5", 128, "too many arguments"),
        ("downgrade validate", 128, "TARGET_VERSION not provided"),
        ("elect", 128, "takes one election name"),
        ("elect name", 128, "no proposal argument but -l not set"),
        ("get a --at 14:30 --rev 2", 128, "`--at` and `--rev`"),
        ("get a --at '9999 years ago'", 128, "neither a revision nor a time"),
        ("get a --prefix=maybe", 1, 'invalid argument "maybe" for "--prefix"'),
        ("get a --print-value-only -w json", 128, "only for `--write-out=simple`"),
        ("get a --rev x", 1, 'invalid argument "x" for "--rev"'),
        ("lease revoke", 128, "needs 1 argument"),
        ("lock", 128, "takes a lock name"),
        ("make-mirror", 128, "takes one destination"),
        ("make-mirror CLOSED --dest-prefix a --no-dest-prefix", 128, "choose one"),
        ("make-mirror CLOSED --prune --rev 2", 128, "which --rev skips"),
        ("member add", 128, "name not provided"),
        ("member add m", 128, "peer urls not provided"),
        ("member add m http://CLOSED", 128, "did you mean --peer-urls=http://"),
        ("member add m --peer-urls http://CLOSED --learner --read-replica", 128, "exclude each"),
        ("member remove", 128, "ID is not provided"),
        ("member remove m1", 128, "invalid syntax), expecting ID in Hex"),
        ("member update 1f", 128, "peer urls not provided"),
        ("move-leader", 128, "needs 1 argument"),
        ("move-leader 1ffffffffffffffff", 128, "value out of range"),
        ("role grant-permission r read a --prefix --from-key", 128, "mutually exclusive"),
        ("role grant-permission r read a b --prefix", 128, "unexpected endkey"),
        ("role revoke-permission r", 128, "requires role name and key"),
        ("snapshot convert a", 128, "expects two arguments"),
        ("snapshot convert a ./a", 128, "would replace a: choose another name"),
        ("snapshot convert a missing/b", 1, "could not convert the snapshot"),
        ("snapshot restore", 128, "exactly one argument"),
        ("snapshot save", 128, "expects one argument"),
        ("snapshot save a --endpoints http://CLOSED", 5, "one selected node, not multiple"),
        ("snapshot status", 128, "exactly one argument"),
        ("top", 128, "needs --clients"),
        ("top --clients -w fields", 4, "fields not supported"),
        ("txn x", 128, "does not accept argument"),
        ("user delete", 128, "requires user name"),
    ],
)
def test_bad_arguments_are_explained(
    line: str, code: int, message: str, closed: str, tmp_path: Path
) -> None:
    ended, printed = ctl_in_process(closed, line.replace("CLOSED", closed))
    assert (ended, printed[:7]) == (code, "Error: "), printed
    assert message in printed
    assert not [*tmp_path.iterdir()]


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ('mod("a") ~ "1"', "(unknown op ~)"),
        (r'mod("\q") = "1"', "(invalid syntax)"),
        (r'mod("\q") =', "(invalid syntax)"),
        (r'value("a") = "\777"', "malformed comparison"),
        ('\nput "\\q" a', "invalid txn request"),
        ("\nput", "invalid txn compare request: put"),
        ("\nset a 1", "invalid txn request: set a 1"),
        ("\nput a 1 --nonsense", "invalid txn request"),
        ("\nput a --help", "invalid txn request"),
        ("\ndel a -h", "invalid txn request"),
    ],
)
def test_a_malformed_transaction_is_not_sent(text: str, message: str, closed: str) -> None:
    code, printed = ctl_in_process(closed, "txn", text + "\n\n\n\n")
    assert code == 3, printed
    assert message in printed


@pytest.mark.parametrize(
    ("content", "flags", "message"),
    [
        (b"A=1", "--encoding klingon", "klingon is not a known encoding"),
        (b"A=\xff", "--encoding ascii", "not valid ascii"),
        (b"A=1\nB=\x00\n", "--encoding latin-1", "line 2 has a NUL byte"),
    ],
)
def test_a_file_that_is_not_text_is_not_imported(
    content: bytes, flags: str, message: str, closed: str
) -> None:
    Path("app.env").write_bytes(content)
    code, printed = ctl_in_process(closed, f"import app.env {flags}")
    assert code != 0
    assert message in printed


@pytest.mark.parametrize(
    ("typed", "code", "message"),
    [
        ([""], 128, "Error: empty password\n"),
        (["secret", "sercet"], 128, "Error: given passwords are different\n"),
        (["secret", EOFError()], 128, "Error: failed to ask password: EOF\n"),
        ([KeyboardInterrupt()], 130, "\n"),
    ],
)
def test_no_user_is_added_without_a_confirmed_password(
    typed: list[str | BaseException],
    code: int,
    message: str,
    closed: str,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    answers = iter(typed)

    def answer(_question: str) -> str:
        if isinstance(text := next(answers), BaseException):
            raise text
        return text

    monkeypatch.setattr(getpass, "getpass", answer)
    assert ctl_in_process(closed, "user add ann") == (code, message)


def test_a_damaged_context_is_listed_with_its_problem(closed: str, tmp_path: Path) -> None:
    for line in ("context add prod", "context use prod"):
        assert ctl_in_process(closed, line)[0] == 0
    (tmp_path / "kvstore/contexts/prod.json").write_text("{")
    code, printed = ctl_in_process(closed, "context ls --context prod")
    assert code == 0
    assert "commands fail here" in printed
    assert printed.count("prod.json") == 2


@pytest.mark.slow
def test_without_arguments_the_help_is_printed(capsys: pytest.CaptureFixture[str]) -> None:
    assert run([]) == 0
    assert capsys.readouterr().out.startswith("Usage: kvstorectl")
