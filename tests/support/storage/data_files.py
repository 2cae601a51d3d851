"""Helpers for the side files of a keyspace's data file."""

from pathlib import Path

_BOOT_ID = Path("/proc/sys/kernel/random/boot_id")


def trusted_by_former_versions(data_file: Path) -> bytes:
    """Return the contents of a `run` file that makes earlier versions trust the data file."""
    status = data_file.stat()
    return f"{_BOOT_ID.read_text().strip()} {status.st_dev} {status.st_ino}\n".encode()
