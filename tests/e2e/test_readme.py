"""The examples of README.md and of the manual run unchanged, apart from their ports."""

import os
import re
import signal
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests.support.clusters.etcd import search_path
from tests.support.ports import free_base_port
from tests.support.readme import ROOT, Block, blocks, editions

BIN = Path(sys.executable).parent

_WATCH_UNTIL_SEEN = (
    'timeout() { shift; sed /waiting/q <(exec timeout 60 "$@" 2> /dev/null); kill $!; }'
)
"""A reader would wait until the watch shows the change, which takes longer on slow machines."""

_OUTPUTS = {
    "/health": '{"health":"true","reason":""}',
    "hello from etcdctl": "hello from etcdctl",
    "taken:": "taken: True\njobs/1 is waiting\njobs/1 is taken\n",
    "watched:": "watched: python\n",
    "start number": "start number 1\n",
}
"""What an edition of the README prints, if it has the code."""

pytestmark = [
    pytest.mark.slow,
    pytest.mark.skipif(not (BIN / "kvstorectl").exists(), reason="the project is not installed"),
]


@contextmanager
def cluster(directory: Path, base_port: int) -> Iterator[None]:
    """Run the equivalent of `make cluster` in `directory`, and stop it with Ctrl-C."""
    command = [str(BIN / "kvstore"), "local", "up", "-n", "3", "--base-port", str(base_port)]
    with subprocess.Popen(command, cwd=directory, stdout=subprocess.PIPE, text=True) as process:
        try:
            assert process.stdout is not None
            ready = next((line for line in process.stdout if line.startswith("ready: ")), "")
            assert ready == on_ports(
                "ready: http://127.0.0.1:2379,http://127.0.0.1:2389,http://127.0.0.1:2399\n",
                base_port,
            )
            yield
        finally:
            process.send_signal(signal.SIGINT)
            process.communicate(timeout=60)
        assert process.returncode == 0


def on_ports(text: str, base_port: int) -> str:
    """Return `text` with the ports of README.md replaced by those of the test."""
    return re.sub("2379|2389|2399", lambda port: str(int(port[0]) - 2379 + base_port), text)


def test_a_port_that_contains_one_of_the_readme_is_not_replaced_again() -> None:
    assert on_ports(":2379,:2389,:2399", 23986) == ":23986,:23996,:24006"


def script(examples: list[Block], base_port: int) -> str:
    """Join the shell examples, except those of make, into one script, as for one terminal."""
    shell = [block.text for block in examples if block.language == "sh"]
    assert shell[0] == "make cluster\n"
    commands = [text for text in shell if not text.startswith("make ")]
    text = on_ports("".join(["set -eux\n", *commands]), base_port)
    # This cluster is not at the default endpoint.
    return re.sub(
        r"kvstorectl (?!--endpoints)", f"kvstorectl --endpoints 127.0.0.1:{base_port} ", text
    )


@pytest.mark.parametrize("examples", editions("README.md"))
def test_the_examples_of_the_readme_run(examples: list[Block], tmp_path: Path) -> None:
    base_port = free_base_port()
    uses_etcdctl = any("etcdctl" in block.text for block in examples)
    path = search_path() if uses_etcdctl else f"{BIN}:{os.environ['PATH']}"
    environment = {**os.environ, "PATH": path}
    with cluster(tmp_path, base_port):
        shell = subprocess.run(
            ["bash", "-c", script(examples, base_port)],
            cwd=tmp_path,
            env=environment,
            capture_output=True,
            text=True,
            timeout=120,
            check=False,
        )
        assert shell.returncode == 0, shell.stdout + shell.stderr
        assert "greeting\nhello\n" in shell.stdout
        printed = shell.stdout + "".join(
            python(on_ports(block.text, base_port), tmp_path)
            for block in examples
            # A node with peers needs three replicas: see embed/test_guide.py.
            if block.language == "python" and "peers=" not in block.text
        )
    for code, output in _OUTPUTS.items():
        assert (output in printed) == any(code in block.text for block in examples), code


@pytest.mark.etcd
def test_the_examples_of_the_manual_run(tmp_path: Path) -> None:
    base_port = free_base_port()
    environment = {
        **os.environ,
        "PATH": search_path(),
        "ETCDCTL_ENDPOINTS": f"127.0.0.1:{base_port}",
        "XDG_CONFIG_HOME": str(tmp_path),
    }
    with cluster(tmp_path, base_port):
        page = blocks(ROOT / "docs/guides/kvstorectl.md")
        commands = [block.text for block in page if block.language == "sh"]
        shell = subprocess.run(
            ["bash", "-c", "\n".join(["set -eux", _WATCH_UNTIL_SEEN, *commands])],
            cwd=tmp_path,
            env=environment,
            capture_output=True,
            text=True,
            timeout=240,
            check=False,
        )
        assert shell.returncode == 0, shell.stdout + shell.stderr
        for expected in ("blue\n", "SUCCESS\n", "jobs/1\nwaiting\n", "one at a time\n"):
            assert expected in shell.stdout

        # Run the page as one script, since later blocks depend on earlier ones.
        page = blocks(ROOT / "docs/guides/python.md")
        examples = [block.text for block in page if block.language == "python"]
        printed = python(on_ports("\n".join(examples), base_port), tmp_path)
        for expected in ("created: True\nchanged: True", "jobs/1 is waiting", "watched: python"):
            assert expected in printed

        (example,) = blocks(ROOT / "docs/concepts.md")
        assert python(on_ports(example.text, base_port), tmp_path) == _OUTPUTS["taken:"]


def test_the_gateway_examples_run(tmp_path: Path) -> None:
    base_port = free_base_port()
    page = blocks(ROOT / "docs/guides/gateway.md")
    commands = "".join(block.text for block in page if block.text.startswith("curl"))
    with cluster(tmp_path, base_port):
        printed = bash(on_ports(commands, base_port), tmp_path)
    assert '"value":"aGVsbG8="}],"count":"1"}' in printed
    assert '"succeeded":true' in printed
    assert '"events":[{"kv":{"key":"Z3JlZXRpbmc="' in printed


def test_the_local_cluster_example_runs(tmp_path: Path) -> None:
    (example,) = blocks(ROOT / "docs/guides/local.md")
    commands = example.text.replace("--detach", f"--detach --base-port {free_base_port()}")
    printed = bash(f"trap 'kvstore local stop' ERR\n{commands}", tmp_path)
    assert "\nOK\n" in printed
    assert not (tmp_path / ".kvstore/local").exists()


def bash(commands: str, directory: Path) -> str:
    """Run shell commands, and return their output."""
    done = subprocess.run(
        ["bash", "-euxc", commands],
        cwd=directory,
        env={**os.environ, "PATH": f"{BIN}:{os.environ['PATH']}"},
        capture_output=True,
        text=True,
        timeout=120,
        check=False,
    )
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def python(program: str, directory: Path) -> str:
    """Run Python source; return its output."""
    done = subprocess.run(
        [sys.executable, "-c", program],
        cwd=directory,
        capture_output=True,
        text=True,
        timeout=60,
        check=False,
    )
    assert done.returncode == 0, done.stderr
    return done.stdout
