"""Stand-ins for other machines, which also affect the processes that a command starts.

`make test LIKE=macos,large-pages` runs the quick tests on them.

    macos         no /proc, none of Linux's own calls, and only one loopback address
    large-pages   LMDB and `mmap` see pages of 16 KiB; the kernel's stay. Needs a C compiler
    windows       none of Unix's modules; only for clients. `make interop` has Wine
"""

import os
import subprocess
from pathlib import Path

NAMES = ("macos", "large-pages", "windows")
_HERE = Path(__file__).parent


def like(*machines: str, scratch: Path) -> dict[str, str]:
    """Return the environment of a command on these machines."""
    environment = dict(os.environ)
    for machine in machines:
        variable, entry = "PYTHONPATH", _HERE / machine
        if machine == "large-pages":
            variable, entry = "LD_PRELOAD", scratch / "large_pages.so"
            source = _HERE / "large_pages.c"
            subprocess.run(["cc", "-shared", "-fPIC", source, "-o", entry, "-ldl"], check=True)
        environment[variable] = ":".join(filter(None, [str(entry), environment.get(variable)]))
    return environment
