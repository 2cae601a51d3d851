"""Kills processes when this one ends without cleaning up, as after SIGTERM or SIGKILL."""

import subprocess

# The kernel sends SIGHUP to an orphaned process group that has a paused process.
_SCRIPT = "trap '' HUP; read _; kill -s KILL 0"


class Watchdog:
    """Leads a process group, and kills it when the pipe from this process closes.

    `PR_SET_PDEATHSIG` would not do: it fires when the thread that started the child ends.
    """

    def __init__(self) -> None:
        self._process = subprocess.Popen(
            ["/bin/sh", "-c", _SCRIPT],
            stdin=subprocess.PIPE,
            stdout=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL,
            process_group=0,
        )
        self.group = self._process.pid
        """The process group for the processes to join."""

    def close(self) -> None:
        """End the watchdog, without killing its group. It may be called again."""
        self._process.kill()
        self._process.communicate()
