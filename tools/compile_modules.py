"""Compile the modules on the request path with mypyc: `compile_modules.py DIRECTORY`.

`DIRECTORY` becomes a second root of `kvstore`. It has symlinks to the sources and, next to some of
them, the compiled extensions, which Python prefers. With this directory first on `PYTHONPATH`,
kvstore behaves the same but is 10 to 30% faster.

The first build takes a minute. When a source changes, only the C files that differ are recompiled.
`compile_modules.py --check [DIRECTORY]` only verifies that mypyc accepts the sources.
"""

import fcntl
import hashlib
import os
import shutil
import subprocess
import sys
import sysconfig
import tempfile
from collections.abc import Callable
from importlib import metadata
from pathlib import Path

import setuptools
from mypyc.build import mypycify
from pybind11.setup_helpers import ParallelCompile

ROOT = Path(__file__).resolve().parent.parent
STAMP = "made-of"
C_FOLDER = f"c-{sysconfig.get_config_var('SOABI')}-mypy-{metadata.version('mypy')}"
"""The generated C and object files, which are specific to one Python and one mypy."""
MODULES = {
    "apply": "alarms command deferred demand meta operations reply requests slicing"
    " state_machine txn",
    "apply/fast": "operations planning replies runs short",
    "auth": "permissions store",
    "backend": "budget checked_copy checked_file checked_tree checks file_space footprint freelist"
    " lmdb_backend lmdb_page lmdb_txn replaced_pages",
    "base": "histogram key_range",
    "lease": "expiry_queue lease_keys lessor",
    "member": "cluster failures keyspace lease_keeper member node",
    "member/loop": "admission applier commit_announcer forwarding proposals"
    " proposer publisher reads ready syncer",
    "mvcc": "compaction counts event history key_value layout long_values meta range read_view"
    " revision store write_txn",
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
    "wire/grpc": "calls dispatch fast framing metadata replies tallies",
    "wire/http2": "connection fast frames header_blocks header_decoder header_encoder"
    " request_head sender stream stream_ids",
}
"""The modules that account for 95% of the time spent in our own bytecode."""

OPTIMIZATION = "1"
"""The C optimization level. Higher levels take twice as long, for no measurable gain."""

DIRECT_CALLS = ("-fvisibility=hidden", "-fno-plt")
"""Without these flags, every call between C functions goes through the PLT."""

ABOVE = ("check", "cli", "client", "console", "ctl", "local", "testing", "torchrun")
"""The packages that no compiled module imports."""


def state_of_sources() -> str:
    """Hash a build's inputs, including uncompiled modules, whose constants are inlined."""
    digest = hashlib.sha256(f"{sys.version} mypy {metadata.version('mypy')}".encode())
    package = ROOT / "kvstore"
    sources = [path.relative_to(package) for path in package.rglob("*.py")]
    for path in sorted(sources):
        if path.parts[0] not in ABOVE:
            digest.update((package / path).read_bytes())
    digest.update(Path(__file__).read_bytes())
    return digest.hexdigest()


def missing_toolchain() -> str | None:
    """Return what this machine lacks to compile, if anything."""
    compiler = (os.environ.get("CC") or sysconfig.get_config_var("CC") or "cc").split()[0]
    if shutil.which(compiler) is None:
        return f"no C compiler ({compiler})"
    if not Path(sysconfig.get_path("include"), "Python.h").exists():
        return "no Python headers (Debian: python3-dev)"
    return None


def clear(directory: Path) -> None:
    """Remove the output of a previous build, except the C and object files."""
    for path in directory.iterdir() if directory.exists() else ():
        if path.is_symlink() or path.is_file():
            path.unlink()
        elif path.name != C_FOLDER:
            shutil.rmtree(path)


def is_out_of_date(target: str, source: str) -> bool:
    """Whether an object file is older than its C source or any generated header."""
    then = Path(target).stat().st_mtime
    headers = Path(C_FOLDER).glob("*.h")
    return any(path.stat().st_mtime > then for path in (Path(source), *headers))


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


def translate(directory: str) -> list[setuptools.Extension]:
    """Generate C into `directory`, from the modules under the working directory.

    Raises:
        SystemExit: mypyc rejected the sources, and has printed why.
    """
    modules = [f"kvstore/{where}/{name}.py" for where in MODULES for name in MODULES[where].split()]
    extensions = mypycify(
        [f"--config-file={ROOT / 'pyproject.toml'}", f"--cache-dir={directory}/mypy", *modules],
        opt_level=OPTIMIZATION,
        debug_level="0",
        multi_file=True,  # allows parallel compilation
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


def is_current(directory: Path, state: str) -> bool:
    """Whether `directory` has a complete build of the sources with this hash."""
    stamp = directory / STAMP
    return stamp.exists() and stamp.read_text() == state


def check(directory: Path) -> None:
    """Verify that mypyc accepts the sources. A current build in `directory` is proof enough."""
    if not is_current(directory, state_of_sources()):
        os.chdir(ROOT)
        with tempfile.TemporaryDirectory() as scratch:
            translate(scratch)


def rebuild(directory: Path) -> None:
    """Rebuild `directory` unless it is up to date."""
    state = state_of_sources()
    if is_current(directory, state):
        return
    clear(directory)
    if (missing := missing_toolchain()) is not None:
        print(f"{missing}: kvstore runs as pure Python", file=sys.stderr)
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
        sys.exit(f"{log.read_text()[-4000:]}\nkvstore could not be compiled; full log: {log}")
    (directory / STAMP).write_text(state)


def main(action: Callable[[Path], None], directory: str = "build/compiled") -> None:
    """Run `action` after any other build: `make test` may start while `make cluster` compiles."""
    with Path(__file__).open() as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        action(Path(directory))


if __name__ == "__main__":
    match sys.argv[1:]:
        case ["--build"]:
            build()
        case ["--check", *directories]:
            main(check, *directories)
        case [directory]:
            main(rebuild, directory)
        case _:
            sys.exit(__doc__)
