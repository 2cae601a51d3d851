"""Translate the modules that requests pass through to C: `compile_modules.py DIRECTORY`.

`DIRECTORY` becomes a second root of `kvstore`: links to its sources, and beside some of them what
mypyc makes of them, which Python prefers. A program with this folder first on its `PYTHONPATH` is
the same one, a tenth to a third faster.

The first time takes a minute. It is done again when a source has changed, and then compiles what
became other C. `compile_modules.py --check` only looks whether mypyc accepts the sources.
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

import setuptools
from mypyc.build import mypycify
from pybind11.setup_helpers import ParallelCompile

ROOT = Path(__file__).resolve().parent.parent
STAMP = "made-of"
C_FOLDER = f"c-{sysconfig.get_config_var('SOABI')}-mypy-{metadata.version('mypy')}"
"""The C and its objects, which serve one Python and one mypy."""
MODULES = {
    "apply": "alarms command deferred demand meta operations reply requests slicing"
    " state_machine txn",
    "apply/fast": "operations planning replies runs short",
    "backend": "budget file_space footprint lmdb_backend lmdb_txn",
    "base": "histogram",
    "lease": "expiry_queue lessor",
    "member": "guarded keyspace lease_keeper member node roster",
    "member/loop": "admission applier commit_announcer forwarding proposals"
    " proposer publisher reads ready syncer",
    "mvcc": "counts key_value layout long_values range read_view revision store write_txn",
    "mvcc/fast": "batch plan read_cache",
    "raft": "consensus follower journal leader messages pre_vote raft read_index state transfer",
    "rpc": "access header kv_checks list_reply pipeline quota step_queue streams txn_overlaps",
    "rpc/fast": "gathered kv requests",
    "rpc/services": "kv lease member_leases watch",
    "server": "runtime",
    "server/net": "listener",
    "transport": "connection link session transport",
    "wal": "directory disk jobs record recovery segment segment_reader write_ahead_log",
    "watch": "encoding hub range_index stream",
    "wire": "protobuf",
    "wire/grpc": "calls dispatch fast framing replies tallies",
    "wire/http2": "connection fast frames header_blocks header_decoder header_encoder"
    " request_head sender stream stream_ids",
}
"""Where nineteen twentieths of the time in our own bytecode go, by profile."""

OPTIMIZATION = "1"
"""Of the C compiler. More takes twice as long, and what it gains is lost in the noise."""

DIRECT_CALLS = ("-fvisibility=hidden", "-fno-plt")
"""Without these, each call from one function to another takes a detour through a table."""

ABOVE = ("bench", "check", "cli", "client", "console", "ctl", "local", "testing")
"""What none of them imports."""


def state_of_sources() -> str:
    """Identify what a build is made of: compiled modules hold constants and types of others."""
    digest = hashlib.sha256(f"{sys.version} mypy {metadata.version('mypy')}".encode())
    package = ROOT / "kvstore"
    sources = [path.relative_to(package) for path in package.rglob("*.py")]
    for path in sorted(sources):
        if path.parts[0] not in ABOVE:
            digest.update((package / path).read_bytes())
    digest.update(Path(__file__).read_bytes())
    return digest.hexdigest()


def what_is_missing() -> str | None:
    """Return what this machine lacks to compile, if anything."""
    compiler = (os.environ.get("CC") or sysconfig.get_config_var("CC") or "cc").split()[0]
    if shutil.which(compiler) is None:
        return f"no C compiler ({compiler})"
    if not Path(sysconfig.get_path("include"), "Python.h").exists():
        return "no headers of Python (Debian: python3-dev)"
    return None


def clear(directory: Path) -> None:
    """Remove what a former build left, but for the C and its objects."""
    for path in directory.iterdir() if directory.exists() else ():
        if path.is_symlink() or path.is_file():
            path.unlink()
        elif path.name != C_FOLDER:
            shutil.rmtree(path)


def is_out_of_date(made: str, source: str) -> bool:
    """Whether C has to be compiled: it, or a header of any module, is newer than what was made."""
    then = Path(made).stat().st_mtime
    headers = Path(C_FOLDER).glob("*.h")
    return any(path.stat().st_mtime > then for path in (Path(source), *headers))


def link_sources(directory: Path) -> None:
    """Make `directory` hold the package by links: what is not compiled is always up to date.

    Packages of `ABOVE` are linked whole, because a file more or less in them asks for no new build.
    """
    package = ROOT / "kvstore"
    below = [path for path in package.rglob("*") if path.relative_to(package).parts[0] not in ABOVE]
    files = [path for path in below if path.is_file() and "__pycache__" not in path.parts]
    for path in [*files, *(package / name for name in ABOVE)]:
        link = directory / path.relative_to(ROOT)
        link.parent.mkdir(parents=True, exist_ok=True)
        link.symlink_to(os.path.relpath(path, link.parent))


def translate(directory: str) -> list[setuptools.Extension]:
    """Write C into `directory` for the modules below the working directory.

    Raises:
        SystemExit: mypyc does not accept them; it has said why.
    """
    modules = [f"kvstore/{where}/{name}.py" for where in MODULES for name in MODULES[where].split()]
    extensions = mypycify(
        [f"--config-file={ROOT / 'pyproject.toml'}", f"--cache-dir={directory}/mypy", *modules],
        opt_level=OPTIMIZATION,
        debug_level="0",
        multi_file=True,  # so that all processors have something to compile
        group_name="kvstore",
        target_dir=directory,
    )
    for extension in extensions:
        extension.extra_compile_args = [*extension.extra_compile_args, *DIRECT_CALLS]
    return extensions


def build() -> None:
    """Compile into the working directory, which `link_sources` has filled."""
    ParallelCompile(default=0, needs_recompile=is_out_of_date).install()
    setuptools.setup(
        name="kvstore-compiled",
        packages=[],
        ext_modules=translate(C_FOLDER),
        script_args=[
            "--quiet",
            "build_ext",
            "--inplace",
            f"--build-temp={C_FOLDER}",
            f"--build-lib={C_FOLDER}/lib",
        ],
    )


def main(directory: Path) -> None:
    """Make `directory` anew unless it is made of the sources as they are."""
    stamp = directory / STAMP
    state = state_of_sources()
    if stamp.exists() and stamp.read_text() == state:
        return
    clear(directory)
    if (missing := what_is_missing()) is not None:
        print(f"{missing}: kvstore runs as plain Python", file=sys.stderr)
        return
    print("compiling kvstore, which takes a minute the first time", file=sys.stderr)
    link_sources(directory)
    log = directory / "log"
    with log.open("w") as output:
        done = subprocess.run(
            [sys.executable, __file__, "--build"],
            cwd=directory,
            stdout=output,
            stderr=subprocess.STDOUT,
            check=False,
        )
    if done.returncode:
        sys.exit(f"{log.read_text()[-4000:]}\nkvstore could not be compiled; all of it: {log}")
    stamp.write_text(state)


if __name__ == "__main__":
    match sys.argv[1]:
        case "--build":
            build()
        case "--check":
            os.chdir(ROOT)
            with tempfile.TemporaryDirectory() as scratch:
                translate(scratch)
        case directory:
            main(Path(directory))
