"""Writes the files of a defragmented keyspace that has checksums."""

import os
from collections.abc import Callable
from pathlib import Path

from kvstore.backend.checked_copy import PageCopier
from kvstore.backend.checkpoint import adopt
from kvstore.backend.checks import Checked
from kvstore.backend.disk_space import free_bytes
from kvstore.backend.freelist import FIRST_PAGE
from kvstore.backend.lmdb_file import DATA_FILE, compacted_metas
from kvstore.backend.page_sums import PageSums
from kvstore.base import failpoint, system_calls
from kvstore.base.errors import MemberFailed, StorageFull


def write_copy(
    source: Checked, directory: Path, margin_bytes: int, proceed: Callable[[], None]
) -> None:
    """Durably copy a pinned commit, and leave `margin_bytes` of the disk free. Blocks on the disk.

    `proceed` is called before each write, and may raise to end the copy.

    Raises:
        StorageFull: other writers have taken the space.
        KeyspaceDamaged: the source is damaged.
        MemberFailed: the disk has changed the copy.
        OSError: the disk has failed, or is full.
    """
    path, meta = directory / DATA_FILE, source.commit.meta
    path.touch(0o600, exist_ok=False)
    with path.open("r+b") as file:

        def write(pages: bytearray) -> None:
            proceed()
            if (free := free_bytes(file.fileno())) < margin_bytes:
                raise StorageFull(f"only {free} bytes are left beside the copy")
            file.write(pages)
            # Dirty pages that pile up would make Linux throttle the event loop's commits too.
            system_calls.write_range(file.fileno(), file.tell() - len(pages), len(pages))
            failpoint.hit("defragmentation_during_copy")

        file.seek(FIRST_PAGE * meta.page_bytes)
        copier = PageCopier(source.file, source.commit, write)
        copier.run()
        metas = compacted_metas(meta, len(source.commit.roots), last_page=len(copier.sums) - 1)
        file.seek(0)
        file.write(metas)
        file.flush()

        def verify(stored: PageSums | None) -> None:
            has_metas = os.pread(file.fileno(), len(metas), 0) == metas
            if stored is None or stored.table != copier.sums or not has_metas:
                raise MemberFailed(
                    f"{path} differs from the keyspace that was copied: check the disk"
                )

        adopt(directory, has_checksums=True, verify=verify)
