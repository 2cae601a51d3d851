"""`python -m bench large`: a store of gigabytes beside etcd, during its maintenance."""

import argparse
import os
import shutil
import sys
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from itertools import product
from pathlib import Path
from tempfile import TemporaryDirectory, gettempdir
from urllib.parse import quote

from bench.store.large.cluster import Cluster
from bench.store.large.dataset import MB, Dataset
from bench.store.large.rows import ROWS, USUAL_ROWS, Plan, Run
from kvstore.testing.program import Program
from kvstore_bench.machine import machine
from kvstore_bench.programs import builds
from kvstore_bench.reference import reference

_ETCD_FILL_FLAGS = ("--snapshot-count=100", "--snapshot-catchup-entries=100")


@dataclass(frozen=True, slots=True)
class Storage:
    """Where stores run, and where filled ones are kept."""

    directory: Path
    kept: Path | None = None
    consumes: bool = False

    def provide(self, name: str, dataset: Dataset, cluster: Cluster, *, is_used: bool) -> None:
        """Give the first member a filled data directory, or unless `is_used` only keep one."""
        first = cluster.first
        if self.kept is None:
            _fill(cluster, dataset)
            return
        kept = self.kept / f"{quote(name, safe='')}-{dataset.keys}"
        if not kept.exists():
            _fill(cluster, dataset)
            self.kept.mkdir(parents=True, exist_ok=True)
            shutil.move(first.directory, kept)
        if is_used and self.consumes:
            shutil.move(kept, first.directory)
        elif is_used:
            shutil.copytree(kept, first.directory)


def _fill(cluster: Cluster, dataset: Dataset) -> None:
    cluster.start(*(_ETCD_FILL_FLAGS if cluster.is_etcd else ()))
    cluster.first.write(dataset.transactions(range(dataset.keys)))
    cluster.first.process.kill()


class Table:
    """Collects figures, and shows each on stderr as it arrives."""

    def __init__(self) -> None:
        self._columns: dict[str, dict[str, str]] = {}

    def add(self, column: str, row: str, figure: float) -> None:
        text = f"{figure:,.0f}" if figure >= 10 else f"{figure:.2g}"
        self._columns.setdefault(column, {})[row] = text
        print(f"{column}: {row}: {text} (load {os.getloadavg()[0]:.1f})", file=sys.stderr)

    def __str__(self) -> str:
        columns = self._columns.values()
        rows = dict.fromkeys(row for column in columns for row in column)
        lines = [["", *self._columns], ["---", *["--:"] * len(columns)]]
        lines += [[row, *(column.get(row, "") for column in columns)] for row in rows]
        return "\n".join(f"| {' | '.join(line)} |" for line in lines)


def _run(run: Run) -> None:
    cluster = run.cluster
    cluster.first.flush()
    cluster.start()
    run.report("MB of the file", cluster.first.file_bytes() / MB)
    for _ in range(run.plan.members - 1):
        cluster.add_voter()
    for name, row in ROWS.items():
        if name in run.plan.rows:
            row(run)


def measure(
    plan: Plan, programs: Mapping[str, Program], datasets: Sequence[Dataset], storage: Storage
) -> int:
    """Measure one store at a time, and print the table; return 1 if kvstore had a fault."""
    host, table = machine(storage.directory), Table()
    faults: list[str] = []
    has_failed = False
    for dataset, (name, program) in product(datasets, programs.items()):
        column = f"{name}, {dataset.size_bytes / MB / 1000:.3g} GB"
        with (
            TemporaryDirectory(prefix="bench-large-", dir=storage.directory) as directory,
            Cluster(program, Path(directory)) as cluster,
        ):
            storage.provide(name, dataset, cluster, is_used=bool(plan.rows))
            run = Run(plan, dataset, cluster, partial(table.add, column))
            if plan.rows:
                _run(run)
        faults += [f"{column}: {fault}" for fault in run.faults]
        has_failed |= bool(run.faults) and not cluster.is_etcd
    if plan.rows:
        print(f"{host.commit}, {plan.members} member(s), {host.cpus} CPUs, {host.file_system}")
        print(table, *faults, sep="\n")
    return int(has_failed)


def programs_of(
    parser: argparse.ArgumentParser, only: str | None, checkouts: Sequence[Path] = ()
) -> dict[str, Program]:
    """Return the servers to measure by their names, or exit with a usage error."""
    try:
        ours = {} if only == "etcd" else builds(checkouts)
        return ours if only == "kvstore" else {**ours, "etcd": reference(None)}
    except (FileNotFoundError, ValueError) as error:
        parser.error(str(error))


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(
        prog="python -m bench large",
        description=__doc__,
        epilog="rows:\n" + "\n".join(f"  {name:12}{row.__doc__}" for name, row in ROWS.items()),
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    add = parser.add_argument
    add("rows", nargs="*", help="by default all but throughput and growth")
    add("--size", type=float, action="append", help="GB of values; repeatable (default: 0.4)")
    add("--members", type=int, choices=(1, 3, 5), default=1)
    add("--count", type=int, default=100_000, help="of leases and of watchers")
    add("--only", choices=("kvstore", "etcd"))
    add("--kvstored", type=Path, action="append", default=[], help="a checkout; repeatable")
    add("--directory", type=Path, default=Path(gettempdir()), help="where the stores run")
    add("--keep", type=Path, metavar="DIR", help="keep filled stores here, and reuse them")
    add("--fill-only", action="store_true", help="with --keep: measure nothing")
    add("--consume", action="store_true", help="with --keep: use a store up instead of copying it")
    return parser


def main(arguments: Sequence[str] | None = None) -> int:
    """Measure the selected rows."""
    parser = _parser()
    given = parser.parse_args(arguments)
    rows, sizes = tuple(given.rows) or USUAL_ROWS, given.size or [0.4]
    if unknown := set(rows) - ROWS.keys():
        parser.error(f"no row {min(unknown)}: choose from {', '.join(ROWS)}")
    if (given.fill_only or given.consume) and not given.keep:
        parser.error("--fill-only and --consume need --keep")
    if not all(0.001 <= size <= 40 for size in sizes):
        parser.error("--size is in GB, from 0.001 to 40")
    if "restore" in rows:
        rows += ("backup",)
    return measure(
        Plan(rows=() if given.fill_only else rows, members=given.members, count=given.count),
        programs_of(parser, given.only, given.kvstored),
        [Dataset.of_size(size) for size in sizes],
        Storage(given.directory, given.keep, given.consume),
    )


if __name__ == "__main__":
    sys.exit(main())
