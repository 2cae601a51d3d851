"""Start a cluster, run Kubernetes' conformance specs on it, and print the count and each failure.

This runs inside the sandbox that `world.sh` creates, where it may write anywhere. Exit status: 0 if
all passed; 1 if one failed or the specs did not run.
"""

import argparse
import json
import os
import re
import shlex
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any, NamedTuple

HERE = Path(__file__).parent
KVSTORE = (sys.executable, "-P", "-m", "kvstore.cli.umbrella")
KVSTORED = (sys.executable, "-P", "-m", "kvstore.cli.server")
PROGRAMS = {
    "agnhost": "/agnhost",
    "nnp": "/usr/local/bin/nnp",
    "sample-apiserver": "/sample-apiserver",
}
"""The binaries that pods run, and their paths in the original images."""
TIMEOUT = "6h"
PATH = "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
HTDOCS = "/usr/local/apache2/htdocs"
CERTIFICATE = "/etc/localhost.crt"
SERVE = """#!/bin/sh
# serve DIRECTORY FILE TEXT: a web server whose directory and /tmp are its container's alone
exec unshare --user --map-root-user --mount sh -c '
  mount -t tmpfs content "$1" && mount -t tmpfs temporary /tmp && echo "$3" > "$1/$2" &&
    exec busybox httpd -f -p 80 -h "$1"' sh "$@"
"""
SHELL = """#!/bin/bash
# The images' shell is busybox's 1.36. Older ones lose variables like `data-1`; bash keeps them.
if env | grep -q '^[^=]*[^=A-Za-z0-9_][^=]*='; then exec -a sh bash "$@"; fi
exec -a "$0" busybox "$@"
"""
HOME = ("index.html", "<html><body><h1>It works!</h1></body></html>")
OF_ALL = {"WorkingDir": "/", "Env": [PATH], "Volumes": {"/tmp": {}}}
IMAGES: Mapping[str, Mapping[str, Any]] = {
    # The machine lacks /uploads, so that each container gets a root directory of its own.
    "agnhost": {
        "Entrypoint": ["/agnhost"],
        "Cmd": ["pause"],
        "Volumes": {"/tmp": {}, "/uploads": {}},
    },
    "busybox": {"Cmd": ["sh"]},
    "etcd": {"Cmd": ["etcd"], "Volumes": {}},  # the binary may be in /tmp
    "glibc-dns-testing": {"Cmd": ["sh"]},
    "httpd": {"Cmd": ["serve", HTDOCS, *HOME]},
    "jessie-dnsutils": {"Cmd": ["sh"]},
    "kitten": {"Cmd": ["serve", HTDOCS, "data.json", '{"image": "kitten.jpg"}']},
    "nautilus": {"Cmd": ["serve", HTDOCS, "data.json", '{"image": "nautilus.jpg"}']},
    "nginx": {"Cmd": ["serve", HTDOCS, *HOME]},
    "nonewprivs": {"Cmd": ["nnp"]},
    "perl": {"Cmd": ["perl"]},
    "sample-apiserver": {"Entrypoint": ["/sample-apiserver"]},
}
"""Substitutes for the specs' images, by the last part of the image name."""


class Spec(NamedTuple):
    """A conformance spec and its result."""

    name: str
    state: str
    why: str


def main() -> int:
    """Run the specs; return the exit status."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("programs", type=Path)
    parser.add_argument("pattern", nargs="?", default="")
    arguments = parser.parse_args()
    logs = Path(os.environ["KVSTORE_CONFORMANCE_LOGS"])
    os.environ["KVSTORE_REGISTRIES"] = "127.0.0.1"  # an image without a substitute is not pulled
    not_run = dict(_rows(HERE / "not_run.tsv"))
    with tempfile.TemporaryDirectory() as directory:
        cluster = Path(directory) / "cluster"
        make_images(arguments.programs, cluster / "kube" / "images")
        up = ("local", "up", "-d", "-n", "1", "--kube", "--nodes", "2", "--network", "namespaces")
        version = arguments.programs.name.removeprefix("kubernetes-")  # that of the specs
        subprocess.run(
            [*KVSTORE, *up, "--kube-version", version, "--dir", str(cluster)], check=True
        )
        try:
            run_specs(arguments.programs, cluster, logs, arguments.pattern, list(not_run))
        finally:
            subprocess.run([*KVSTORE, "local", "stop", "--dir", str(cluster)], check=False)
            keep_logs(cluster, logs / "cluster")
    report = logs / "report.json"
    if not report.is_file():
        print(f"the specs did not run; {logs}/specs.log says why")
        return 1
    specs = list(conformance_specs(json.loads(report.read_text())))
    return print_verdict(specs, not_run, logs)


def make_images(programs: Path, images: Path) -> None:
    """Install the binaries that pods run, and describe the images that the specs use."""
    for program, place in PROGRAMS.items():
        mode = "4755" if program == "nnp" else "755"
        subprocess.run(["install", "-m", mode, str(programs / program), place], check=True)
    Path("/agnhost-2").symlink_to("agnhost")
    add_busybox()
    scripts = {"serve": SERVE, "etcd": f'#!/bin/sh\nexec {shlex.join(KVSTORED)} "$@"\n'}
    for name, text in scripts.items():
        install_script(Path("/usr/local/bin", name), text)
    Path(HTDOCS).mkdir(parents=True, exist_ok=True)
    # Specs break a pod's probe by moving this file. A container can move a link, but no mount.
    Path("/localhost.crt").symlink_to(CERTIFICATE)
    key = ("-newkey", "rsa:2048", "-nodes", "-keyout", "/localhost.key", "-out", CERTIFICATE)
    certify = ("openssl", "req", "-x509", "-subj", "/CN=localhost", *key)
    subprocess.run(certify, check=True, capture_output=True)
    Path("/localhost.key").chmod(0o644)
    listed = subprocess.run(
        [str(programs / "e2e.test"), "--list-images"], capture_output=True, check=True, text=True
    )
    for name in listed.stdout.split():
        repository, _, tag = name.partition("/")[2].rpartition(":")
        config = IMAGES.get(repository.rpartition("/")[2])
        if config is not None:
            directory = images / repository / tag
            directory.mkdir(parents=True, exist_ok=True)
            text = json.dumps({**OF_ALL, **config})
            (directory / "image.json").write_text(text)


def add_busybox() -> None:
    """Install busybox's shell, and those of its applets that this machine lacks."""
    busybox = shutil.which("busybox") or "busybox"
    listed = subprocess.run([busybox, "--list"], capture_output=True, check=True, text=True)
    for name in listed.stdout.split():
        program = Path("/bin", name)
        if not program.exists():
            program.symlink_to(busybox)
    install_script(Path("/bin/sh"), SHELL)


def install_script(place: Path, text: str) -> None:
    """Write an executable script, replacing any existing file or link."""
    place.unlink(missing_ok=True)
    place.write_text(text)
    place.chmod(0o755)


def run_specs(
    programs: Path, cluster: Path, logs: Path, pattern: str, not_run: Sequence[str]
) -> None:
    """Run the specs; ginkgo writes `report.json`, and logs progress to `specs.log`."""
    jobs = os.environ.get("KVSTORE_CONFORMANCE_JOBS", "6")
    ginkgo = [
        *(str(programs / "ginkgo"), f"--procs={jobs}", "--no-color", "-v", f"--timeout={TIMEOUT}"),
        *("--json-report=report.json", f"--output-dir={logs}"),
        f"--focus=({pattern}).*\\[Conformance\\]",
        *(f"--skip={re.escape(name)}" for name in not_run),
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
    """Copy the logs of the cluster's components, which would vanish with the sandbox."""
    place.mkdir(exist_ok=True)
    for log in (*cluster.glob("*.log"), *cluster.glob("*/*.log")):
        shutil.copyfile(log, place / "-".join(log.relative_to(cluster).parts))


def conformance_specs(report: Sequence[Mapping[str, Any]]) -> Iterator[Spec]:
    """Yield the specs of a report that were selected to run."""
    for one in (spec for suite in report for spec in suite["SpecReports"] or ()):
        name = " ".join([*(one["ContainerHierarchyTexts"] or ()), one["LeafNodeText"]])
        if one["LeafNodeType"] == "It" and one["State"] not in ("skipped", "pending"):
            yield Spec(name, one["State"], one.get("Failure", {}).get("Message", ""))


def print_verdict(specs: Sequence[Spec], not_run: Mapping[str, str], logs: Path) -> int:
    """Print the verdict; return the exit status."""
    failed = [one for one in specs if one.state != "passed"]
    for one in failed:
        print(f"{one.state}: {one.name}\n    {one.why.strip()[:600]}")
    for name, cause in not_run.items():
        print(f"not run: {name}: {cause}")
    print(f"{len(specs) - len(failed)} of {len(specs)} specs passed; {logs} has the details")
    return int(bool(failed) or not specs)


def _rows(file: Path) -> Iterator[tuple[str, str]]:
    for line in file.read_text().splitlines():
        if line and not line.startswith("#"):
            name, _, cause = line.partition("\t")
            yield name, cause


if __name__ == "__main__":
    sys.exit(main())
