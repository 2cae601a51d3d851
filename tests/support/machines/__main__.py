"""python -m tests.support.machines NAME[,NAME] COMMAND..."""

import shutil
import subprocess
import sys
from pathlib import Path
from tempfile import TemporaryDirectory

from tests.support.machines import NAMES, like

machines = sys.argv[1].split(",")
if unknown := set(machines).difference(NAMES):
    sys.exit(f"no machine {', '.join(unknown)}: choose from {', '.join(NAMES)}")
if "large-pages" in machines and not shutil.which("cc"):
    sys.exit("large-pages needs a C compiler (Debian: gcc)")
with TemporaryDirectory(dir="/tmp") as scratch:  # LD_PRELOAD cannot have a space
    sys.exit(subprocess.call(sys.argv[2:], env=like(*machines, scratch=Path(scratch))))
