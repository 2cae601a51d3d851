"""Starts the process of one member, for `kvstore local` and for `kvstore.embed`."""

import os
import subprocess
import sys
from collections.abc import Sequence
from typing import IO

from kvstore.base.phase import DESCRIPTOR_VARIABLE

MEMBER_COMMAND = (sys.executable, "-P", "-m", "kvstore.cli.server")
STOP_TIMEOUT_S = 15.0
"""How long a member may take to stop before it is killed."""


def start_member(
    command: Sequence[str],
    *,
    output: IO[bytes] | int,
    phases: int,
    stdin: int = subprocess.DEVNULL,
    pass_fds: Sequence[int] = (),
) -> subprocess.Popen[bytes]:
    """Start a member that writes both of its output streams to `output`.

    It reports its phases to the descriptor `phases`.
    """
    # ETCD_* variables meant for another server must not configure this member.
    environment = {k: v for k, v in os.environ.items() if not k.startswith("ETCD_")}
    return subprocess.Popen(
        command,
        stdin=stdin,
        stdout=output,
        stderr=subprocess.STDOUT,
        env=environment | {DESCRIPTOR_VARIABLE: str(phases)},
        pass_fds=(*pass_fds, phases),
        # Ctrl-C must reach only the launcher, which then stops the member.
        start_new_session=True,
    )
