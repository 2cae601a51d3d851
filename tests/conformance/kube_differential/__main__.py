"""Records a real kube-apiserver's responses to generated requests, and compares ours with them."""

import argparse
import re
import sys
import tempfile
import zlib
from collections.abc import Iterable, Iterator
from pathlib import Path

from tests.conformance.kube_differential import comparison, excerpt, runs, steps, store_faults
from tests.conformance.kube_differential.client import succeeded
from tests.support.clusters.etcd import needed_etcd
from tests.support.clusters.process import KVSTORED


def main() -> int:
    parser = argparse.ArgumentParser("python -m tests.conformance.kube_differential", None, __doc__)
    commands = parser.add_subparsers(required=True)
    record = commands.add_parser("record", help="record the responses of a real kube-apiserver")
    record.set_defaults(run=_record)
    record.add_argument("program", type=Path, help="the real kube-apiserver")
    record.add_argument("recording", type=Path)
    record.add_argument("--seed", type=int, default=1)

    replay = commands.add_parser("replay", help="compare our server with a recording")
    replay.set_defaults(run=_replay)
    replay.add_argument("recording", type=Path)
    replay.add_argument("--only", default="", help="a regex for sections, such as ^apps/ or /Pod$")
    replay.add_argument("--match", default="", help="a regex for requests, such as 'update.*ports'")
    replay.add_argument("--every", type=int, default=1, help="send about one request in so many")
    replay.add_argument("--groups", type=int, default=40, help="how many groups to print")
    replay.add_argument(
        "--classes",
        nargs="+",
        choices=comparison.CLASSES,
        default=[name for name in comparison.CLASSES if name not in comparison.TEXTS],
        help="the classes of differences to print (default: all but messages and warnings)",
    )
    replay.add_argument(
        "--write-excerpt", action="store_true", help="regenerate the part that the tests replay"
    )

    faults = commands.add_parser("faults", help="compare both servers under faults of the store")
    faults.set_defaults(run=_faults)
    faults.add_argument("program", type=Path, help="the real kube-apiserver")
    arguments = parser.parse_args()
    with tempfile.TemporaryDirectory() as directory:
        return int(arguments.run(arguments, Path(directory)))


def _record(arguments: argparse.Namespace, directory: Path) -> int:
    with runs.real_server(arguments.program, directory) as client:
        minor = int(client.get("/version")["minor"])
        steps.write(arguments.recording, minor, _announced(runs.record(client, arguments.seed)))
    return 0


def _faults(arguments: argparse.Namespace, directory: Path) -> int:
    ours, status = runs.our_program(directory), 0
    for name, program, store, expected in (
        ("real", arguments.program, needed_etcd(), store_faults.REAL),
        ("ours-on-etcd", ours, needed_etcd(), store_faults.OURS_ON_ETCD),
        ("ours", ours, KVSTORED, store_faults.OURS),
    ):
        for what, result in store_faults.run(program, store, directory / name).items():
            difference = "" if result == expected[what] else f", but expected {expected[what]}"
            print(f"{name:13} {what:35} {result}{difference}", flush=True)
            status |= bool(difference)
    return status


def _announced(sections: Iterable[steps.Section]) -> Iterator[steps.Section]:
    """Print each section's size, and the objects that are meant to be valid but were refused."""
    for section in sections:
        accepted = sum(succeeded(outcome) for _, outcome in section.cases if outcome)
        print(f"{section.name}: {len(section.cases)} requests, {accepted} accepted", flush=True)
        for step, outcome in section.cases:
            if outcome and runs.is_needed(section.name, step) and not succeeded(outcome):
                print(f"    {step.what}: {outcome['message']}")
        yield section


def _replay(arguments: argparse.Namespace, directory: Path) -> int:
    only, match = re.compile(arguments.only), re.compile(arguments.match)
    minor = steps.minor_of(arguments.recording)
    sections = steps.read(arguments.recording, lambda name: bool(only.search(name)))

    def is_wanted(step: steps.Step) -> bool:
        is_sampled = zlib.crc32(f"{step.path} {step.what}".encode()) % arguments.every == 0
        return bool(is_sampled and match.search(step.what))

    with runs.our_server(minor, directory) as client:
        runs.wait_for_bootstrap(client)
        results = list(runs.replay(client, sections, is_wanted))
    if arguments.write_excerpt:
        steps.write(excerpt.FILE, minor, excerpt.excerpt(results))
    wanted = [
        result for result in results if only.search(result.section) and is_wanted(result.step)
    ]
    if not wanted:
        sys.exit("no recorded request matches --only and --match")
    print(*comparison.groups(wanted, arguments.classes, arguments.groups), sep="\n")
    print(f"Kubernetes 1.{minor}:", *comparison.figures(wanted), sep="\n")
    return int(not comparison.passes(wanted))


if __name__ == "__main__":
    sys.exit(main())
