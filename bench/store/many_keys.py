"""`python -m bench many-keys`: the row `throughput` of `large`, with values of 200 bytes."""

import argparse
import sys
from collections.abc import Sequence
from pathlib import Path
from tempfile import gettempdir

from bench.store.large.command import Storage, measure, programs_of
from bench.store.large.dataset import Dataset
from bench.store.large.rows import Plan


def main(arguments: Sequence[str] | None = None) -> int:
    """Measure stores of each size."""
    parser = argparse.ArgumentParser(prog="python -m bench many-keys", description=__doc__)
    parser.add_argument("--keys", type=int, nargs="+", default=[1_000_000, 10_000_000])
    parser.add_argument("--rounds", type=int, default=11)
    parser.add_argument("--directory", type=Path, default=Path(gettempdir()))
    given = parser.parse_args(arguments)
    plan = Plan(rows=("throughput",), rounds=given.rounds)
    datasets = [Dataset(keys, (200, 200)) for keys in given.keys]
    return measure(plan, programs_of(parser, None), datasets, Storage(given.directory))


if __name__ == "__main__":
    sys.exit(main())
