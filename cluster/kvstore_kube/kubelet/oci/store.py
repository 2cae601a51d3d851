"""The unpacked images that the nodes of a machine share.

    names/HASH        a JSON file: a name, its image's digests, and whether it was loaded
    unpacked/DIGEST   `rootfs`, `config.json`, and in `users` a symlink to each run that uses it
    drafts/NAME       work in progress, locked by the process that does it

An image appears and disappears by a rename, so any process may be killed at any time.
"""

import asyncio
import fcntl
import hashlib
import json
import os
import shutil
from collections.abc import AsyncIterator, Iterator, Sequence
from contextlib import asynccontextmanager, contextmanager, suppress
from pathlib import Path
from typing import NamedTuple

from kvstore.base.atomic_file import write_atomically
from kvstore_kube.kube_api.objects import JsonObject
from kvstore_kube.kubelet.file_trees import remove_tree
from kvstore_kube.kubelet.oci import tools
from kvstore_kube.kubelet.oci.reference import Reference

UNUSED_S_MAX = 7 * 24 * 3600.0
UNUSED_S_MIN = 300.0
"""How long an unused image is kept if it has no name, or if the disk is short of space."""
_SHORT_BELOW_BYTES = 2 << 30
_POLL_S = 0.05


class StoredImage(NamedTuple):
    """An unpacked image. `config` is the member of that name in its OCI configuration."""

    id: str
    directory: Path
    config: JsonObject
    is_loaded: bool
    """Whether it came from `kvstore kube load`, so that no registry has it."""


class ImageStore:
    """The store inside a kubelet's `--images-dir`; it is created on first use."""

    def __init__(self, images: Path) -> None:
        self.directory = images.resolve() / ".oci"

    def find(self, name: Reference) -> StoredImage | None:
        """Return an image, and protect it from the clean-up for `UNUSED_S_MIN`."""
        try:
            entry = self._pinned(name) or json.loads(self._entry(name).read_bytes())
            directory = self._unpacked(entry["digest"])
            os.utime(directory / "users")
            config = json.loads((directory / "config.json").read_bytes())
        except FileNotFoundError:
            return None
        exact = name._replace(digest=name.digest or entry["digest"])
        return StoredImage(str(exact), directory, config, entry["is_loaded"])

    def _pinned(self, name: Reference) -> JsonObject | None:
        """Return the entry of a tag in the same repository that has this name's digest."""
        found = [
            entry
            for entry in (self._entries().values() if name.digest else ())
            if name.digest in (entry["digest"], *entry.get("other_digests", ()))
            and entry["name"].startswith(f"{name.registry}/{name.repository}:")
        ]
        return max(found, key=lambda entry: entry["is_loaded"], default=None)

    def _entries(self) -> dict[Path, JsonObject]:
        found = {}
        for file in self.directory.glob(f"names/{'?' * 64}"):
            with suppress(FileNotFoundError):  # it has just been cleaned up
                found[file] = json.loads(file.read_bytes())
        return found

    def has(self, digest: str) -> bool:
        """Whether the image with this digest is unpacked."""
        return self._unpacked(digest).exists()

    @asynccontextmanager
    async def draft(self, name: Reference, *, is_load: bool = False) -> AsyncIterator[Path]:
        """Lend an empty directory to pull or to load a name, after anyone who does the same."""
        # Only for the owner: images have setuid programs and device files.
        self.directory.mkdir(0o700, parents=True, exist_ok=True)
        for part in ("names", "unpacked", "drafts"):
            (self.directory / part).mkdir(exist_ok=True)
        place = self.directory / "drafts" / f"{self._entry(name).name}{'-load' * is_load}"
        while (lock := _try_lock(place)) is None:  # noqa: ASYNC110  # another process has it
            await asyncio.sleep(_POLL_S)
        try:
            await asyncio.to_thread(remove_tree, place / "work")  # that of a killed process
            (place / "work").mkdir()
            yield place / "work"
        finally:
            await asyncio.shield(asyncio.to_thread(_discard, place, lock))

    async def add(self, digest: str, rootfs: Path, config: JsonObject) -> None:
        """Turn the directory of `rootfs`, which is in a draft, into an image."""
        image = rootfs.parent
        (image / "users").mkdir()
        (image / "config.json").write_text(json.dumps(config))
        await tools.run("sync", "--file-system", ".", directory=image)
        try:
            image.rename(self._unpacked(digest))
        except OSError:
            if not self.has(digest):  # otherwise it has arrived under another name
                raise

    def name(
        self, name: Reference, digest: str, *, is_loaded: bool, other_digests: Sequence[str] = ()
    ) -> StoredImage:
        """Point a name at an image, and return what it means now: a pull never undoes a load.

        `other_digests` pin the image too, such as that of the index that it was chosen from.
        """
        entry = {
            "name": str(name),
            "digest": digest,
            "is_loaded": is_loaded,
            "other_digests": other_digests,
        }
        with self._names_locked():
            before = self.find(name)
            if is_loaded or before is None or not before.is_loaded:
                write_atomically(self._entry(name), json.dumps(entry).encode())
            found = self.find(name)
        if found is None:
            raise tools.ImageError("the image has just been cleaned up; try again")
        return found

    def clean_up(self, now: float) -> None:
        """Remove abandoned drafts, and unused images that were pulled or have lost their name."""
        drafts = self.directory / "drafts"
        for place in drafts.glob("*"):
            if (lock := _try_lock(place)) is not None:
                _discard(place, lock)
        if drafts.exists() and (lock := _try_lock(drafts / "trash")) is not None:
            try:
                with self._names_locked():
                    self._move_unused(drafts / "trash", now)
            finally:
                _discard(drafts / "trash", lock)

    @contextmanager
    def _names_locked(self) -> Iterator[None]:
        lock = os.open(self.directory / "names", os.O_RDONLY)
        try:
            fcntl.flock(lock, fcntl.LOCK_EX)
            yield
        finally:
            os.close(lock)

    def _move_unused(self, trash: Path, now: float) -> None:
        entries = self._entries()
        is_short = shutil.disk_usage(self.directory).free < _SHORT_BELOW_BYTES
        for image in self.directory.glob("unpacked/*"):
            names = [
                file for file, entry in entries.items() if entry["digest"].endswith(image.name)
            ]
            users = image / "users"
            for link in users.iterdir():
                if not link.exists():
                    link.unlink()  # which records the time of the last use
            if any(users.iterdir()) or any(entries[file]["is_loaded"] for file in names):
                continue
            kept_s = UNUSED_S_MAX if names and not is_short else UNUSED_S_MIN
            if now - users.stat().st_mtime > kept_s:
                for file in names:
                    file.unlink()
                image.rename(trash / image.name)

    def _entry(self, name: Reference) -> Path:
        return self.directory / "names" / hashlib.sha256(str(name).encode()).hexdigest()

    def _unpacked(self, digest: str) -> Path:
        return self.directory / "unpacked" / digest.removeprefix("sha256:")


def _try_lock(directory: Path) -> int | None:
    """Create and lock a directory, and return the descriptor; None if someone else has it."""
    try:
        directory.mkdir(exist_ok=True)
        lock = os.open(directory, os.O_RDONLY)
    except (FileNotFoundError, FileExistsError):
        return None  # its holder has just removed it
    with suppress(BlockingIOError, FileNotFoundError):
        fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        if os.path.samestat(os.fstat(lock), directory.stat()):
            return lock
    os.close(lock)
    return None


def _discard(directory: Path, lock: int) -> None:
    try:
        remove_tree(directory)
    finally:
        os.close(lock)
