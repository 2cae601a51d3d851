"""Start a cluster, run Kubernetes' conformance specs on it, and print the count and each failure.

`scripts/conformance.sh` runs this in a network of its own. Exit status: 0 if all passed; 1 if one
failed or the specs did not run.
"""

import argparse
import json
import os
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any, NamedTuple

from tests.interop.peers.conformance import images
from tests.support.containers.oci_images import running_registry

KVSTORE = (sys.executable, "-P", "-m", "kvstore.cli.umbrella")
UP = ("up", "-d", "-n1", "--kube", "--nodes=2", "--network=namespaces", "--no-process-pods")
TIMEOUT = "6h"
SUITES = {
    "conformance": ["--focus=({}).*\\[Conformance\\]"],
    # Many kernels have no SCTP sockets.
    "network-policy": ["--focus=Netpol.*({})", "--skip=Feature:SCTPConnectivity"],
}
"""How ginkgo selects each suite's specs; `{}` stands for the user's pattern."""


class Spec(NamedTuple):
    """A conformance spec and its result."""

    name: str
    state: str
    why: str


def main() -> int:
    """Run the specs; return the exit status."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("programs", type=Path)
    parser.add_argument("etcd")
    parser.add_argument("pattern", nargs="?", default="")
    parser.add_argument("--suite", choices=SUITES, default="conformance")
    arguments = parser.parse_args()
    selection = [flag.format(arguments.pattern) for flag in SUITES[arguments.suite]]
    logs = Path(os.environ["KVSTORE_CONFORMANCE_LOGS"])
    (logs / "report.json").unlink(missing_ok=True)
    with (
        tempfile.TemporaryDirectory() as directory,
        running_registry(Path(directory), needs_login=False) as registry,
    ):
        cluster, repo_list = Path(directory, "cluster"), Path(directory, "repo_list.json")
        repo_list.write_text(images.repo_list(registry))
        os.environ.update(KVSTORE_REGISTRIES=registry.address, KUBE_TEST_REPO_LIST=str(repo_list))
        images.push_all(registry, arguments.programs, arguments.etcd)
        version = arguments.programs.name.removeprefix("kubernetes-")  # that of the specs
        local(cluster, *UP, f"--kube-version={version}")
        try:
            run_specs(arguments.programs, cluster, logs, selection)
        finally:
            keep_logs(cluster, logs / "cluster")
            local(cluster, "stop")
            local(cluster, "rm", "--yes")
    report = logs / "report.json"
    if not report.is_file():
        print(f"the specs did not run; {logs}/specs.log says why")
        return 1
    specs = list(conformance_specs(json.loads(report.read_text())))
    return print_verdict(specs, logs)


def local(cluster: Path, *words: str) -> None:
    """Run a `kvstore local` command."""
    subprocess.run([*KVSTORE, "local", *words, f"--dir={cluster}"], check=True)


def run_specs(programs: Path, cluster: Path, logs: Path, selection: Sequence[str]) -> None:
    """Run the specs; ginkgo writes `report.json`, and logs progress to `specs.log`."""
    jobs = os.environ.get("KVSTORE_CONFORMANCE_JOBS", "6")
    ginkgo = [
        *(str(programs / "ginkgo"), f"--procs={jobs}", "--no-color", "-v", f"--timeout={TIMEOUT}"),
        *("--json-report=report.json", f"--output-dir={logs}"),
        *selection,
    ]
    options = [
        *(f"--kubeconfig={cluster}/kube/kubeconfig", "--provider=skeleton", "--num-nodes=2"),
        *("--disable-log-dump", "--dump-logs-on-failure=false", "--node-os-distro=debian"),
        f"--kubectl-path={programs / 'kubectl'}",
    ]
    print(f"conformance: the specs run; {logs}/specs.log grows with each", flush=True)
    with (logs / "specs.log").open("wb") as log:
        subprocess.run(
            [*ginkgo, str(programs / "e2e.test"), "--", *options],
            check=False,
            stdout=log,
            stderr=subprocess.STDOUT,
            cwd=logs,
        )


def keep_logs(cluster: Path, place: Path) -> None:
    """Copy the logs of the cluster's components."""
    place.mkdir(exist_ok=True)
    for log in (*cluster.glob("*.log"), *cluster.glob("*/*.log")):
        shutil.copyfile(log, place / "-".join(log.relative_to(cluster).parts))


def conformance_specs(report: Sequence[Mapping[str, Any]]) -> Iterator[Spec]:
    """Yield the specs of a report that were selected to run."""
    for spec in (spec for suite in report for spec in suite["SpecReports"] or ()):
        name = " ".join([*(spec["ContainerHierarchyTexts"] or ()), spec["LeafNodeText"]])
        if spec["LeafNodeType"] == "It" and spec["State"] not in ("skipped", "pending"):
            yield Spec(name, spec["State"], spec.get("Failure", {}).get("Message", ""))


def print_verdict(specs: Sequence[Spec], logs: Path) -> int:
    """Print the verdict; return the exit status."""
    failed = [spec for spec in specs if spec.state != "passed"]
    for spec in failed:
        print(f"{spec.state}: {spec.name}\n    {spec.why.strip()[:600]}")
    print(f"{len(specs) - len(failed)} of {len(specs)} specs passed; {logs} has the details")
    return int(bool(failed) or not specs)


if __name__ == "__main__":
    sys.exit(main())
