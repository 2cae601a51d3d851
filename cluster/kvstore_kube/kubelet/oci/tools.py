"""Runs skopeo and umoci, and stops them if they stall or fill the disk."""

import asyncio
import os
import re
import shutil
from collections.abc import Callable, Sequence
from contextlib import suppress
from pathlib import Path

FREE_BYTES_MIN = 256 << 20
"""Images leave this much of the disk, which the cluster's store may be on, too."""
SILENCE_S_MAX = 60.0
_REPORT_EVERY_S = 10.0
_POLL_S = 0.1
_PERSONAL = ("XDG_", "DOCKER_", "REGISTRY_AUTH_FILE")
_MESSAGE_CHARACTERS_MAX = 700
_NOBODY = 65534


class ImageError(Exception):
    """An image cannot be fetched or unpacked."""


async def run(
    *command: str,
    directory: Path,
    check: Callable[[], None] = lambda: None,
    descriptors: Sequence[int] = (),
) -> bytes:
    """Run a tool in `directory`, and return its output. `check` may stop it by raising.

    The tool is killed if this task is cancelled, or this process dies.

    Raises:
        ImageError: the tool is missing or has failed, or the disk is nearly full.
    """
    if shutil.which(command[0]) is None:
        raise ImageError(f"{command[0]} is not installed")
    _check_space(directory)
    # skopeo falls back on the user's own registry logins, which pods must not have.
    env = {name: value for name, value in os.environ.items() if not name.startswith(_PERSONAL)}
    # As root, skopeo would keep its cache in /var/lib/containers, not in HOME. It has no flag.
    env["_CONTAINERS_ROOTLESS_UID"] = str(os.geteuid() or _NOBODY)
    process = await asyncio.create_subprocess_exec(
        *("setpriv", "--pdeathsig=KILL", *command),
        cwd=directory,
        env={**env, "HOME": str(directory)},
        stdin=asyncio.subprocess.DEVNULL,
        stdout=asyncio.subprocess.PIPE,
        stderr=asyncio.subprocess.PIPE,
        pass_fds=descriptors,
        umask=0o022,
    )
    ending = asyncio.ensure_future(process.communicate())
    try:
        while not (await asyncio.wait([ending], timeout=_POLL_S))[0]:
            _check_space(directory)
            check()
    finally:
        with suppress(ProcessLookupError):  # it has exited
            process.kill()
        output, errors = await ending
    if process.returncode:
        text = errors.decode(errors="replace").strip() or f"exit code {process.returncode}"
        text = re.sub(r'time="\S+" level=\w+ msg="(.*)"', r"\1", text).replace('\\"', '"')
        # skopeo starts with this whatever the cause is.
        text = re.sub(r'Error parsing image name "\S+": ', "", text)
        raise ImageError(f"{command[0]}: {text[-_MESSAGE_CHARACTERS_MAX:]}")
    return output


def _check_space(directory: Path) -> None:
    if shutil.disk_usage(directory).free < FREE_BYTES_MIN:
        raise ImageError(f"less than {FREE_BYTES_MIN >> 20} MiB are free in {directory}")


class Download:
    """Watches the files that skopeo writes, and reports their size from time to time."""

    def __init__(self, directory: Path, report: Callable[[int], None]) -> None:
        self._directory = directory
        self._report = report
        self._now = asyncio.get_running_loop().time
        self._bytes = 0
        self._grown_at = self._reported_at = self._now()

    def check(self) -> None:
        """Raise ImageError if the download has stalled."""
        size, now = 0, self._now()
        for file in self._directory.rglob("*"):
            with suppress(FileNotFoundError):  # complete blobs are renamed
                size += file.stat().st_size
        if size != self._bytes:
            self._bytes, self._grown_at = size, now
        if now - self._grown_at > SILENCE_S_MAX:
            raise ImageError(f"the registry has sent nothing for {SILENCE_S_MAX:g}s")
        if now - self._reported_at > _REPORT_EVERY_S:
            self._reported_at = now
            self._report(size)
