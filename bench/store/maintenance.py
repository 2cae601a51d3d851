"""`python -m bench maintenance`: rows of `large`, with short values and saturating puts.

It measures a backup, and a defragmentation after 90% of the keys were deleted.
"""

import argparse
import sys
from collections.abc import Sequence
from pathlib import Path
from tempfile import gettempdir

from bench.store.large.command import Storage, measure, programs_of
from bench.store.large.dataset import Dataset
from bench.store.large.rows import Plan


def main(arguments: Sequence[str] | None = None) -> int:
    """Measure both operations."""
    parser = argparse.ArgumentParser(prog="python -m bench maintenance", description=__doc__)
    parser.add_argument("--keys", type=int, default=1_000_000)
    parser.add_argument("--value-bytes", type=int, default=256)
    parser.add_argument("--directory", type=Path, default=Path(gettempdir()))
    parser.add_argument("--members", type=int, default=1)
    parser.add_argument("--in-flight", type=int, default=64)
    parser.add_argument("--etcd", action="store_true", help="measure a real etcd instead")
    given = parser.parse_args(arguments)
    plan = Plan(
        rows=("puts", "backup", "delete", "defragment"),
        members=given.members,
        deleted_percent=90,
        in_flight=given.in_flight,
    )
    programs = programs_of(parser, "etcd" if given.etcd else "kvstore")
    dataset = Dataset(given.keys, (given.value_bytes, given.value_bytes))
    return measure(plan, programs, [dataset], Storage(given.directory))


if __name__ == "__main__":
    sys.exit(main())
