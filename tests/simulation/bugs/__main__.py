"""Search for each bug and in each twin, with the defaults of `@simulated`: `make sim-bugs`."""

import argparse
import logging
import multiprocessing
import os
import sys
from dataclasses import dataclass

import hypothesis

from kvstore.simulation import NotSimulated, SimulationFailed, simulated
from tests.simulation.bugs.catalog import PARTS, PROGRAMS

CPU_S_MAX = 30
FOUND_SHARE_MIN = 0.9


@dataclass(frozen=True)
class Search:
    name: str
    is_fixed: bool
    failure: str
    """The plan and the error; empty if the test passed."""
    found_after_s: float | None
    """The CPU time until a run first showed the symptom, if the search reported that."""
    cpu_s: float
    """Of the whole search, with shrinking."""

    def __str__(self):
        if self.is_fixed:
            outcome = f"ACCUSED {self.failure}" if self.failure else "passes"
        elif self.found_after_s is not None:
            outcome = f"found after {self.found_after_s:.1f} CPU-s: {self.failure}"
        else:
            outcome = f"ANOTHER FAILURE {self.failure}" if self.failure else "MISSED"
        return f"{self.name}{' (twin)' * self.is_fixed}, {self.cpu_s:.1f} CPU-s: {outcome}"


def cpu_s():
    return sum(os.times()[:2])  # a simulation would report `time.process_time` as a real clock


def search(job):
    name, is_fixed = job
    program, symptoms_s = PROGRAMS[name], []
    logging.disable()
    hypothesis.settings.register_profile("fresh", database=None, derandomize=False)
    hypothesis.settings.load_profile("fresh")

    @simulated
    async def test(world):
        try:
            await program.scenario(world, is_fixed)
        except AssertionError:
            symptoms_s.append(cpu_s() - began)
            raise

    began, failure, found_after_s = cpu_s(), "", None
    try:
        test()
    except SimulationFailed as error:
        failure = f"'{error.plan}' {str(error).splitlines()[0]}"
        if program.symptom in str(error.__cause__):
            # A worker's assertion does not pass through the test, so its time includes shrinking.
            found_after_s = symptoms_s[0] if symptoms_s else cpu_s() - began
    except NotSimulated as error:
        failure = f"NotSimulated: {error}"
    return Search(name, is_fixed, failure, found_after_s, cpu_s() - began)


def row(label, searches):
    bugs = [each for each in searches if not each.is_fixed]
    twins = [each for each in searches if each.is_fixed]
    found_s = [each.found_after_s for each in bugs if each.found_after_s is not None]

    def share(count, among):
        return f"{count}/{len(among)}" if among else "-"

    def seconds(values):
        return f"{sum(values) / len(values):.1f} ({max(values):.1f})" if values else "-"

    return columns(
        label,
        share(len(found_s), bugs),
        share(sum(each <= CPU_S_MAX for each in found_s), bugs),
        share(sum(bool(each.failure) for each in twins), twins),
        seconds(found_s),
        seconds([each.cpu_s for each in bugs]),
        seconds([each.cpu_s for each in twins]),
    )


def columns(label, *cells):
    counts, times = cells[:3], cells[3:]
    return f"{label:<42}" + "".join([*map("{:>9}".format, counts), *map("{:>14}".format, times)])


def table(searches):
    yield "CPU-seconds are the mean (and the maximum). A bug's whole search includes shrinking."
    yield columns("", "found", f"in {CPU_S_MAX} s", "accused", "until found", "bug", "twin")
    for part in PARTS:
        members = [each for each in searches if PROGRAMS[each.name].part == part]
        for name in dict.fromkeys(each.name for each in members):
            label = f"  {name}{' (blocking)' * PROGRAMS[name].is_blocking}"
            yield row(label, [each for each in members if each.name == name])
        if members:
            yield row(part, members)
    yield row("all", searches)


def meets_goal(searches):
    bugs = [each.found_after_s for each in searches if not each.is_fixed]
    in_time = [each for each in bugs if each is not None and each <= CPU_S_MAX]
    is_accused = any(each.failure for each in searches if each.is_fixed)
    return len(in_time) >= FOUND_SHARE_MIN * len(bugs) and not is_accused


def main():
    parser = argparse.ArgumentParser(prog="python -m tests.simulation.bugs", description=__doc__)
    parser.add_argument("names", nargs="*", help="by module name; by default all but the unseen")
    parser.add_argument("--part", choices=list(PARTS), help="only this part")
    parser.add_argument("--only", choices=["bugs", "twins"], help="only these versions")
    parser.add_argument("--searches", type=int, default=3, help="searches in each version")
    parser.add_argument("--jobs", type=int, default=1, help="number of worker processes")
    chosen = parser.parse_args()
    if unknown := set(chosen.names) - PROGRAMS.keys():
        parser.error(f"no such program: {', '.join(sorted(unknown))}")
    if overrides := {"KVSTORE_SEEDS", "KVSTORE_REPLAY"} & os.environ.keys():
        parser.error(f"the benchmark measures the defaults: unset {', '.join(sorted(overrides))}")
    # The unseen programs predict the score on new ones only while no change is judged by them.
    routine = [name for name, program in PROGRAMS.items() if program.part != "unseen"]
    jobs = [
        (name, is_fixed)
        for is_fixed in {"bugs": [False], "twins": [True], None: [False, True]}[chosen.only]
        for name in chosen.names or (PROGRAMS if chosen.part else routine)
        if chosen.part in (None, PROGRAMS[name].part)
        for _ in range(chosen.searches)
    ]
    if not jobs or chosen.jobs < 1:
        parser.error("these options leave nothing to run")
    searches = []
    # A process for each search, so that none learns from another.
    with multiprocessing.Pool(chosen.jobs, maxtasksperchild=1) as pool:
        for result in pool.imap(search, jobs):
            print(result, flush=True)
            searches.append(result)
    print("", *table(searches), sep="\n")
    return 0 if meets_goal(searches) else 1


if __name__ == "__main__":
    sys.exit(main())
