"""Every `kvstorectl` command under common user mistakes.

Commands are discovered from the command tree, and run as in the first example of their help, so new
commands are covered automatically. They only ever connect to sockets of this test.
"""

import re
import shlex
import socket
import ssl
import threading
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from datetime import UTC, datetime
from pathlib import Path

import pytest

from kvstore.client import Client, Put
from kvstore.ctl.commands import root
from kvstore.server.tls.certificates import authority, signed
from tests.support.clusters.process import KVSTORED, ClusterProcess
from tests.support.tools.click_commands import commands
from tests.support.tools.ctl_zygote import CtlZygote

pytestmark = pytest.mark.slow

HOST = "127.0.0.1"
INPUT = {
    "import": '{"key": "value"}',
    "txn": "\n\n\n",
    "user add": "secret\nsecret\n",
    "user passwd": "secret\nsecret\n",
}
"""The standard input for commands that read it."""
ALONE = {
    *("completion", "help", "options", "version", "snapshot restore", "snapshot status"),
    *("snapshot convert", "audit", "backup list", "backup verify", "backup restore"),
    *("context add", "context ls", "context rm", "context show", "context use"),
}
"""Commands that do not contact a server."""
QUICK = ["--command-timeout", "100ms", "--dial-timeout", "100ms"]
SLOWER = ["--command-timeout", "1s", "--dial-timeout", "1s"]
"""A longer limit, for a machine that stalled for as long as `QUICK` allows."""
TIMEOUT_S = 2.0
"""After this time, commands that rightly wait for a server are stopped."""
WAITS = "Waiting for a server: "
ADDRESS = re.compile(r"[\w.-]+:\d+")


COMMANDS = dict(commands(root))
EACH = pytest.mark.parametrize("name", COMMANDS)
EACH_CLIENT = pytest.mark.parametrize("name", sorted(COMMANDS.keys() - ALONE))


def example(name: str, address: str, *flags: str) -> list[str]:
    """Return a command's first example, with `address` in place of its endpoints."""
    line, _, _ = (COMMANDS[name].epilog or "").splitlines()[0].partition(" > ")
    words = ["-" if word == "app.json" else word for word in shlex.split(line)]
    words = [ADDRESS.sub(address, word) for word in words]
    return [*words[: name.count(" ") + 1], *flags, *words[name.count(" ") + 1 :]]


@pytest.fixture(scope="module")
def shell() -> Iterator[CtlZygote]:
    with CtlZygote() as zygote:
        yield zygote


@contextmanager
def listening(behaviour: str, context: ssl.SSLContext | None = None) -> Iterator[str]:
    """Yield the address of a socket that is `absent`, is `silent`, or `hangs up`."""
    with socket.socket() as listener:
        listener.bind((HOST, 0))
        address = f"{HOST}:{listener.getsockname()[1]}"
        if behaviour == "absent":
            yield address
            return
        listener.listen()
        server = threading.Thread(target=_serve, args=(listener, behaviour, context))
        server.start()
        try:
            yield address
        finally:
            listener.shutdown(socket.SHUT_RDWR)
            server.join()


def _serve(listener: socket.socket, behaviour: str, context: ssl.SSLContext | None) -> None:
    with ExitStack() as held, suppress(OSError):
        while True:
            stream, _ = listener.accept()
            if behaviour == "silent":
                held.enter_context(stream)
                continue
            with stream, suppress(OSError):
                if context is not None:
                    context.wrap_socket(stream, server_side=True).close()
                else:
                    stream.recv(1)


def check(name: str, code: int, said: str, *causes: str) -> None:
    """Check that an error message gives a cause and a next step, in a few lines."""
    assert "Traceback" not in said
    assert any(cause.lower() in said.lower() for cause in causes), said
    if WAITS in said:
        assert (code, len(said.splitlines())) == (-15, 1), said
        return
    assert code not in {0, -15}, f"{name} still runs, or calls it a success: {said}"
    assert re.match("Error: |Failed to |.* is unhealthy: ", said), said
    assert len(said.splitlines()) <= 3, said


def test_every_command_has_examples_that_name_no_real_host() -> None:
    for name, command in COMMANDS.items():
        examples = (command.epilog or "").splitlines()
        assert examples, name
        assert all(line.startswith(name) for line in examples), name
        for address in ADDRESS.findall(" ".join(examples)):
            assert ".example:" in address, address


@EACH
def test_help_names_the_arguments(name: str, shell: CtlZygote) -> None:
    code, printed = shell.run([*name.split(), "--help"], None)
    assert code == 0
    usage, *rest = printed.splitlines()
    assert re.fullmatch(rf"Usage: kvstorectl {name} \[OPTIONS\]( [\[A-Z].*)?", usage)
    assert "WORDS" not in usage
    assert "Examples:" in rest


def check_against(behaviour: str, name: str, shell: CtlZygote, *causes: str) -> None:
    """Run a command against a socket that misbehaves, and check its error message."""
    with listening(behaviour) as address:
        for limits in (QUICK, SLOWER):
            words = example(name, address, "--endpoints", address, *limits)
            code, said = shell.seen_at_terminal(
                words, INPUT.get(name, ""), ends="SIGTERM", after_s=TIMEOUT_S
            )
            if any(cause in said.lower() for cause in causes):
                break
    check(name, code, said, *causes)


@EACH_CLIENT
def test_the_connection_is_refused(name: str, shell: CtlZygote) -> None:
    check_against("absent", name, shell, "connection refused")


@EACH_CLIENT
def test_the_server_requires_tls(name: str, shell: CtlZygote) -> None:
    check_against("hangs up", name, shell, "closed", "reset", "deadline exceeded")


@pytest.fixture(scope="module")
def certificates(tmp_path_factory: pytest.TempPathFactory) -> tuple[ssl.SSLContext, Path]:
    """A server TLS context, and an unrelated CA."""
    directory, now = tmp_path_factory.mktemp("tls"), datetime.now(UTC)
    for name in ("ours", "stranger"):
        by = authority(name, now=now, days=1)
        by.write(directory / f"{name}.pem", directory / f"{name}-key.pem")
        signed(by, "server", [HOST], now=now, days=1).write(
            directory / f"{name}-server.pem", directory / f"{name}-server-key.pem"
        )
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(directory / "ours-server.pem", directory / "ours-server-key.pem")
    return context, directory / "stranger.pem"


@EACH_CLIENT
def test_the_certificate_is_from_another_ca(
    name: str, shell: CtlZygote, certificates: tuple[ssl.SSLContext, Path]
) -> None:
    context, stranger = certificates
    with listening("hangs up", context) as address:
        flags = ("--endpoints", f"https://{address}", "--cacert", str(stranger))
        timeouts = ("--command-timeout", "5s", "--dial-timeout", "5s")
        seen = shell.seen_at_terminal(
            example(name, address, *flags, *timeouts),
            INPUT.get(name, ""),
            ends="SIGTERM",
            after_s=TIMEOUT_S,
        )
    check(name, *seen, "pass --cacert with the CA")


@pytest.mark.parametrize(
    ("name", "file", "cause"),
    [
        *((name, "missing.pem", "No such file") for name in sorted(COMMANDS.keys() - ALONE)),
        ("get", ".", "Is a directory"),
        ("get", "text", "PEM"),
        ("get", "text/ca.pem", "Not a directory"),
    ],
)
def test_the_file_has_the_wrong_content(
    name: str, file: str, cause: str, shell: CtlZygote, tmp_path: Path
) -> None:
    (tmp_path / "text").write_text("no certificate\n")
    with listening("absent") as address:
        flags = ("--endpoints", address, "--cacert", str(tmp_path / file), *QUICK)
        seen = shell.seen_at_terminal(example(name, address, *flags), INPUT.get(name, ""))
    check(name, *seen, cause)


@EACH
def test_a_flag_is_mistyped(name: str, shell: CtlZygote) -> None:
    code, said = shell.seen_at_terminal([*name.split(), "--endpoint", "nowhere"])
    assert code == 1
    assert said.splitlines() == [
        "Error: unknown flag: --endpoint",
        "",
        "Did you mean this?",
        "\t--endpoints",
        "",
        f"Run 'kvstorectl {name} --help' for usage.",
    ]


@EACH_CLIENT
def test_an_interrupt_exits_immediately(name: str, shell: CtlZygote) -> None:
    with listening("silent") as address:
        words = example(name, address, "--endpoints", address)
        code, said = shell.seen_at_terminal(words, INPUT.get(name, ""), ends="SIGINT", after_s=0.2)
    assert code in {-2, 0, 1, 130}
    assert said in {"", "Error: context canceled\n"}


@EACH
def test_the_output_pipe_is_closed_early(name: str, shell: CtlZygote) -> None:
    _, said = shell.seen_at_terminal([*name.split(), "--help"], is_piped_away=True)
    assert said == ""


def test_a_long_list_can_be_cut_short(shell: CtlZygote) -> None:
    with ClusterProcess(KVSTORED, 1) as cluster, Client(cluster.endpoints) as client:
        client.txn(success=[Put(f"k{number}", "v" * 1000) for number in range(100)])
        for line in ("get k --prefix", "watch k --prefix --rev 1", "get k --prefix -w json"):
            words = [*line.split(), "--endpoints", cluster.endpoints[0]]
            assert shell.seen_at_terminal(words, is_piped_away=True) == (6, "")
