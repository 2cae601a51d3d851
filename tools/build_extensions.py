"""Translate modules to C with mypyc, and compile them; `compile_modules` runs this.

    python -m tools.build_extensions {translate,build} TREE C_FOLDER

The C compiler is run directly, because setuptools has no precompiled headers, and builds the
small extension of each module on one core.
"""

import gc
import os
import subprocess
import sys
import sysconfig
import time  # noqa: TID251  # a person waits in real time
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import redirect_stdout
from io import StringIO
from pathlib import Path
from typing import NamedTuple

from mypyc.build import mypycify
from setuptools import Extension

from tools.compile_modules import SETTINGS, sources
from tools.waiting import progress, say

GROUP = "kvstore"
OPTIMIZATION = "1"
"""The C optimization level. Higher levels take twice as long, for no measurable gain."""

FLAGS = ("-fvisibility=hidden", "-fno-plt", "-w", "-pipe")
"""Without the first two, every call between C functions goes through the PLT."""

GCC_FLAGS = (
    "-fno-dse", "-fno-forward-propagate", "-fno-ipa-modref", "-fno-move-loop-invariants",
    "-fno-thread-jumps", "-fno-tree-bit-ccp", "-fno-tree-dominator-opts", "-fno-tree-dse",
    "-fno-tree-fre", "-fno-tree-loop-optimize", "-fno-tree-pta", "-fno-tree-sra",
    "-fira-algorithm=priority", "-fira-region=one", "-ftrack-macro-expansion=0",
)  # fmt: skip
"""Generated code is a chain of calls into CPython, in which these passes find little to do."""


class Job(NamedTuple):
    """A command that writes `output`, in a time that follows `weight`."""

    command: Sequence[str | Path]
    output: Path
    weight: int


def translate(folder: Path) -> list[Extension]:
    """Generate C into `folder`, from the modules under the working directory.

    Returns:
        The shared library with all the code, followed by a small extension for each module.

    Raises:
        SystemExit: mypyc rejected the sources, and has printed why.
    """
    printed = StringIO()
    try:
        with redirect_stdout(printed):  # warnings that tests/unit/tools checks more exactly
            return mypycify(
                [f"--config-file={SETTINGS}", f"--cache-dir={os.devnull}", *sources()],
                opt_level=OPTIMIZATION,
                debug_level="0",
                multi_file=True,  # allows parallel compilation
                group_name=GROUP,
                target_dir=str(folder),
            )
    except SystemExit:
        say(printed.getvalue())
        raise


def run(command: Sequence[str | Path], output: Path) -> None:
    """Run the compiler. An interrupted run leaves no `output` that looks finished."""
    partial = output.with_name(f"{output.name}.partial")
    subprocess.run([*command, "-o", partial], check=True)
    partial.replace(output)


def run_all(jobs: list[Job]) -> None:
    """Run the jobs on all cores, the longest first, and estimate the remaining time."""
    started, total, finished = time.monotonic(), sum(job.weight for job in jobs), []

    def work(job: Job) -> None:
        run(job.command, job.output)
        finished.append(job.weight)

    def status() -> str:
        share = sum(finished) / total
        left_s = (time.monotonic() - started) * (1 - share) / share if share > 0.1 else None
        return f"{share:.0%}" + (f", about {left_s:.0f} s left" if left_s else "")

    cores = len(os.sched_getaffinity(0)) if hasattr(os, "sched_getaffinity") else os.cpu_count()
    with progress(f"compiling {len(jobs)} C files", status), ThreadPoolExecutor(cores) as pool:
        list(pool.map(work, sorted(jobs, key=lambda job: -job.weight)))


def accepts(compiler: Sequence[str], flags: Sequence[str]) -> bool:
    """Whether the compiler knows all these flags."""
    command = [*compiler, "-Werror", *flags, "-fsyntax-only", "-x", "c", os.devnull]
    return subprocess.run(command, capture_output=True, check=False).returncode == 0


def build(folder: Path, library: Extension, shims: Sequence[Extension]) -> None:
    """Compile the C files that changed, and put the extensions next to their sources."""
    # From Python 3.12 on, mypyc fails if these were imported before it imports them as `distutils`.
    from setuptools._distutils.ccompiler import new_compiler  # noqa: PLC0415
    from setuptools._distutils.sysconfig import customize_compiler  # noqa: PLC0415

    toolchain = new_compiler()
    customize_compiler(toolchain)  # applies CC, CFLAGS and LDFLAGS
    includes = dict.fromkeys([*library.include_dirs, *map(sysconfig.get_path, _HEADER_PATHS)])
    plain = [*toolchain.compiler_so, *(f"-I{path}" for path in includes)]
    plain += [*library.extra_compile_args, *FLAGS]
    generated = [*plain, *(GCC_FLAGS if accepts(toolchain.compiler_so, GCC_FLAGS) else ())]

    # Each generated file includes 900 KB of declarations.
    header = folder / "precompiled" / "all.h"
    header.parent.mkdir(exist_ok=True)
    header.write_text(f'#include "__native_internal_{GROUP}.h"\n')
    run([*generated, "-x", "c-header", header], header.with_suffix(".h.gch"))
    generated += ["-include", str(header)]

    inputs_at = max(path.stat().st_mtime for path in (Path(__file__), *folder.glob("*.h")))
    jobs = []
    for source in map(Path, [*library.sources, *(shim.sources[0] for shim in shims)]):
        target, state = source.with_suffix(".o"), source.stat()
        if not target.exists() or target.stat().st_mtime < max(inputs_at, state.st_mtime):
            is_runtime = source.parent == folder and not source.name.startswith("__native")
            command = [*(plain if is_runtime else generated), "-c", source]
            jobs.append(Job(command, target, state.st_size + _FILE_WEIGHT))
    run_all(jobs)

    def link(extension: Extension) -> None:
        objects = [Path(source).with_suffix(".o") for source in extension.sources]
        name = extension.name.replace(".", "/") + sysconfig.get_config_var("EXT_SUFFIX")
        run([*toolchain.linker_so, *objects], Path(name))

    with ThreadPoolExecutor() as pool:
        list(pool.map(link, [library, *shims]))


_HEADER_PATHS = ("include", "platinclude")
_FILE_WEIGHT = 20_000
"""Starting the compiler takes as long as compiling this many bytes."""


def main(action: str, tree: str, folder: str) -> None:
    """Translate the modules of `tree` into `folder`; the action `build` also compiles them."""
    os.chdir(tree)
    gc.disable()  # mypy builds one large graph, and frees little of it
    with progress("translating kvstore to C (about 20 s)", lambda: "mypyc is running"):
        library, *shims = translate(Path(folder))
    gc.freeze()  # spares the collection at exit
    if action == "build":
        build(Path(folder), library, shims)


if __name__ == "__main__":
    try:
        main(*sys.argv[1:])
    except subprocess.CalledProcessError:
        sys.exit("kvstore could not be compiled, for the reason above; it also runs uncompiled")
    except KeyboardInterrupt:
        sys.exit(130)  # the caller says what to do
