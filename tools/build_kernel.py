"""Compile the C kernel: `python -m tools.build_kernel TREE`, which `compile_modules` includes.

The extension is written to `TREE/kvstore/kernel`. It needs only a C compiler and Python's headers.
"""

import os
import shlex
import subprocess
import sys
import sysconfig
from collections.abc import Sequence
from pathlib import Path

from tools.requirements import ROOT

SOURCES = ROOT / "kvstore" / "kernel"
FLAGS = ("-O2", "-g0", "-fvisibility=hidden", "-fstack-protector-strong")


def compiler() -> list[str]:
    """Return the command of the C compiler."""
    return shlex.split(os.environ.get("CC") or sysconfig.get_config_var("CC") or "cc")


def build(tree: Path, flags: Sequence[str] = FLAGS) -> Path:
    """Compile the kernel into `tree`, and return the extension's path.

    Raises:
        CalledProcessError: the compiler failed, and has printed why.
    """
    output = tree / "kvstore" / "kernel" / f"_native{sysconfig.get_config_var('EXT_SUFFIX')}"
    output.parent.mkdir(parents=True, exist_ok=True)
    partial = output.with_name(f"{output.name}.partial")
    shared = (
        ("-bundle", "-undefined", "dynamic_lookup") if sys.platform == "darwin" else ("-shared",)
    )
    includes = [f"-I{sysconfig.get_path(name)}" for name in ("include", "platinclude")]
    wanted = [os.environ.get(name, "") for name in ("CPPFLAGS", "CFLAGS", "LDFLAGS")]
    command = [*compiler(), "-std=gnu11", "-fPIC", *shared, *includes, *flags]
    command += [*shlex.split(" ".join(wanted)), *map(str, sorted(SOURCES.glob("*.c")))]
    subprocess.run([*command, "-o", partial], check=True)
    return partial.replace(output)


if __name__ == "__main__":
    match sys.argv[1:]:
        case [directory]:
            build(Path(directory))
        case _:
            sys.exit(__doc__)
