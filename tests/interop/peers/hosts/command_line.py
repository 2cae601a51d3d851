"""Options, logs and Markdown output, shared by the commands `robustness` and `table`."""

import argparse
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from tests.interop.peers.hosts.cluster import Programs
from tests.interop.peers.hosts.isolation import exit_on_sigterm

ROOT = Path(__file__).resolve().parents[4]


def parser(script: str, description: str | None) -> argparse.ArgumentParser:
    """Return a parser with the options of both commands."""
    made = argparse.ArgumentParser(prog=f"tests/interop/scripts/{script}", description=description)
    made.add_argument("--driver", required=True, help=argparse.SUPPRESS)  # the script passes both
    made.add_argument("--etcd", required=True, help=argparse.SUPPRESS)
    made.add_argument(
        "--build",
        type=_build,
        default=str(ROOT),
        help="the folder from which members import kvstore: a checkout, or its build/compiled",
    )
    return made


def _build(text: str) -> str:
    if not Path(text, "kvstore", "cli", "server.py").exists():
        raise argparse.ArgumentTypeError(f"{text} holds no package kvstore")
    return str(Path(text).resolve())


def stores(options: argparse.Namespace) -> dict[str, Programs]:
    """Return the binaries for kvstore and for etcd."""
    return {
        "kvstore": Programs(options.driver, "", options.build),
        "etcd": Programs(options.driver, options.etcd, options.build),
    }


def version(programs: Programs) -> str:
    """Return the server's version; kvstore's includes whether it is compiled."""
    ours = [sys.executable, "-P", "-m", "kvstore.cli.umbrella"]
    command = [*([programs.etcd] if programs.etcd else ours), "--version"]
    printed = subprocess.check_output(command, env=programs.environment(), text=True)
    return printed.splitlines()[0]


@contextmanager
def log_directory() -> Iterator[Path]:
    """Yield a directory for logs; on exit, print its path, or remove it if it is empty."""
    exit_on_sigterm()
    directory = Path(tempfile.mkdtemp(prefix="kvstore-hosts-logs-"))
    try:
        yield directory
    finally:
        if any(directory.iterdir()):
            print(f"\nLogs of what did not pass: {directory}", file=sys.stderr)
        else:
            shutil.rmtree(directory)


def print_header(*titles: str) -> None:
    """Print the header of a Markdown table."""
    print()
    print_row(*titles)
    print("|---" * len(titles) + "|")


def print_row(*cells: object) -> None:
    """Print a row of a Markdown table."""
    print("| " + " | ".join(map(str, cells)) + " |", flush=True)
