"""Keep a compiled tree of kvstore up to date: `python -m tools.compile_modules DIRECTORY`.

`DIRECTORY` becomes a second root of `kvstore`. It has symlinks to the sources and, next to some of
them, the extensions that mypyc compiled, which Python prefers. With this directory first on
`PYTHONPATH`, kvstore behaves the same but is faster. It also has the C kernel.

`--check DIRECTORY` only verifies that mypyc accepts the sources. `--usable DIRECTORY` needs no
mypyc: it exits with 0 if the tree is up to date, and otherwise says how to get it.
"""

import hashlib
import os
import shutil
import subprocess
import sys
import sysconfig
import tempfile
from importlib import metadata
from pathlib import Path

from tools import build_kernel
from tools.requirements import ROOT
from tools.waiting import exclusively, say

STAMP = "made-of"
MODULES = {
    "apply": "alarms attribution command deferred demand meta operations reply requests slicing"
    " prefix_caps receipts state_machine stopwatch txn",
    "apply/fast": "operations planning replies runs short",
    "auth": "permissions store",
    "backend": "budget bulk_tree checked_copy checked_file checked_tree checks file_space footprint"
    " freelist kernel_tree lmdb_backend lmdb_page lmdb_txn pieces replaced_pages slices",
    "base": "fair_queue histogram key_range",
    "lease": "checkpointer expiry_queue lease_keys lessor",
    "member": "cluster failures keyspace lease_keeper member node",
    "member/loop": "admission applier commit_announcer forwarding proposals"
    " proposer publisher reads ready syncer",
    "mvcc": "authors changes compaction counts event history key_value layout long_values meta"
    " range read_view handoff revision scan selection selection_model store usage write_txn",
    "mvcc/fast": "batch plan read_cache",
    "raft": "consensus follower journal leader messages pre_vote raft read_index state transfer",
    "rpc": "access clients gate header kv_checks large_writes list_reply pipeline"
    " quota reader_slots standby step_queue streams"
    " txn_overlaps",
    "rpc/throttle": "budget methods streams",
    "rpc/fast": "gathered kv requests",
    "rpc/load": "accounting costs ledger prefixes report request_keys",
    "rpc/services": "kv lease member_leases watch",
    "server": "runtime",
    "server/net": "listener",
    "transport": "connection link session transport",
    "wal": "directory disk jobs record recovery segment segment_reader write_ahead_log",
    "watch": "catch_up encoding hub range_index stream",
    "wire": "meters origin protobuf request_id",
    "wire/grpc": "calls dispatch fast framing metadata replies tallies turns",
    "wire/http2": "connection fast frames header_blocks header_decoder header_encoder"
    " request_head sender stream stream_ids",
}
"""The modules that account for 95% of the time spent in our own bytecode."""

ABOVE = ("check", "cli", "client", "console", "ctl", "local", "testing", "torchrun")
"""The packages that no compiled module imports."""

BUILDER = ROOT / "tools" / "build_extensions.py"
SETTINGS = ROOT / "tools" / "mypyc.toml"


def sources() -> list[str]:
    """Return the paths of the compiled modules, relative to the root."""
    return [f"kvstore/{where}/{name}.py" for where in MODULES for name in MODULES[where].split()]


def c_folder() -> str:
    """Name the generated C and object files, which are specific to one Python and one mypy."""
    return f"c-{sysconfig.get_config_var('SOABI')}-mypy-{metadata.version('mypy')}"


def state_of_sources() -> str:
    """Hash a build's inputs, including uncompiled modules, whose constants are inlined."""
    digest = hashlib.sha256(f"{sys.version} {c_folder()}".encode())
    package = ROOT / "kvstore"
    for path in sorted(path.relative_to(package) for path in package.rglob("*.py")):
        if path.parts[0] not in ABOVE:
            digest.update((package / path).read_bytes())
    for path in [*sorted(build_kernel.SOURCES.glob("*.[ch]")), Path(build_kernel.__file__)]:
        digest.update(path.read_bytes())
    digest.update(Path(__file__).read_bytes() + BUILDER.read_bytes() + SETTINGS.read_bytes())
    return digest.hexdigest()


def missing_toolchain() -> str | None:
    """Return what this machine lacks to compile, if anything."""
    compiler = build_kernel.compiler()[0]
    if shutil.which(compiler) is None:
        return f"no C compiler ({compiler}; Debian: gcc)"
    if not Path(sysconfig.get_path("include"), "Python.h").exists():
        return "no Python headers (Debian: python3-dev)"
    return None


def clear(directory: Path) -> None:
    """Remove the output of a previous build, except the C and object files."""
    (directory / STAMP).unlink(missing_ok=True)  # first, in case this is interrupted
    for path in directory.iterdir() if directory.exists() else ():
        if path.is_symlink() or path.is_file():
            path.unlink()
        elif path.name != c_folder():
            shutil.rmtree(path)


def link_sources(directory: Path) -> None:
    """Mirror the package in `directory` with symlinks, so that uncompiled code is always current.

    Packages in `ABOVE` are linked as a whole, because adding a file to them triggers no rebuild.
    """
    package = ROOT / "kvstore"
    below = [path for path in package.rglob("*") if path.relative_to(package).parts[0] not in ABOVE]
    files = [path for path in below if path.is_file() and "__pycache__" not in path.parts]
    for path in [*files, *(package / name for name in ABOVE)]:
        link = directory / path.relative_to(ROOT)
        link.parent.mkdir(parents=True, exist_ok=True)
        link.symlink_to(os.path.relpath(path, link.parent))


def is_current(directory: Path) -> bool:
    """Whether `directory` has a complete build of today's sources."""
    try:
        return (directory / STAMP).read_text() == state_of_sources()
    except (FileNotFoundError, metadata.PackageNotFoundError):  # never built, or not in this venv
        return False


def _run_builder(action: str, directory: Path, cwd: Path) -> None:
    command = [sys.executable, "-m", "tools.build_extensions", action, str(cwd), str(directory)]
    if status := subprocess.run(command, cwd=ROOT, check=False).returncode:
        sys.exit(status)


def check(directory: Path) -> None:
    """Verify that mypyc accepts the sources. A current build in `directory` is proof enough."""
    if not is_current(directory):
        with tempfile.TemporaryDirectory() as scratch:
            _run_builder("translate", Path(scratch), ROOT)


def rebuild(directory: Path) -> None:
    """Rebuild `directory` unless it is up to date."""
    if is_current(directory):
        return
    state = state_of_sources()
    clear(directory)
    if (missing := missing_toolchain()) is not None:
        say(f"{missing}: kvstore runs as pure Python")
        return
    link_sources(directory)
    try:
        build_kernel.build(directory)
    except subprocess.CalledProcessError:
        say("the C kernel could not be compiled, for the reason above: scans run in Python")
    _run_builder("build", Path(c_folder()), directory.absolute())
    (directory / STAMP).write_text(state)


def why_unusable(directory: Path) -> str | None:
    """Return the line that tells a cluster's user about the compiled modules, if they lack them."""
    if is_current(directory):
        return None
    why = "the sources have changed; " if (directory / STAMP).exists() else ""
    lacking = f", but found {missing}" if (missing := missing_toolchain()) else ""
    return f"running uncompiled: {why}`make compiled` gains throughput{lacking}"


if __name__ == "__main__":
    match sys.argv[1:]:
        case ["--usable", tree]:
            sys.exit(why_unusable(Path(tree)))
        case ["--check", tree]:
            with exclusively(__file__):
                check(Path(tree))
        case [tree]:
            with exclusively(__file__):
                rebuild(Path(tree))
        case _:
            sys.exit(__doc__)
