"""Starts either server, records the real one, and replays a recording."""

import contextlib
import shlex
import sys
from collections.abc import Callable, Iterable, Iterator
from pathlib import Path
from random import Random

from kvstore_kube.kube_api import default_levels
from tests.conformance.kube_differential import reads
from tests.conformance.kube_differential.client import BLOCKED, Client
from tests.conformance.kube_differential.comparison import Result, compare
from tests.conformance.kube_differential.inputs import objects
from tests.conformance.kube_differential.mutations import Mutator
from tests.conformance.kube_differential.resources import served
from tests.conformance.kube_differential.steps import ADMIN, FEW, SETUP, Section, Step
from tests.conformance.kube_differential.writes import Writes
from tests.support.clusters.etcd import real_etcd
from tests.support.clusters.process import KVSTORED, ClusterProcess
from tests.support.kube.real_apiserver import real_api_server

_UNWRITTEN = {"Binding", "ComponentStatus"}
"""A Binding is sent to its pod's subresource, and a ComponentStatus cannot be written."""


@contextlib.contextmanager
def real_server(program: Path, directory: Path) -> Iterator[Client]:
    """Run kube-apiserver on etcd."""
    with real_etcd() as store, _server(program, store, directory) as client:
        yield client


def our_program(directory: Path) -> Path:
    """Write a program that runs our API server with the real one's flags."""
    program = directory / "kube-apiserver"
    python = shlex.quote(sys.executable)
    program.write_text(f'#!/bin/sh\nexec {python} -m kvstore_kube.cli.kube_apiserver "$@"\n')
    program.chmod(0o755)
    return program


@contextlib.contextmanager
def our_server(minor: int, directory: Path) -> Iterator[Client]:
    """Run our API server on our store, with the real one's flags and without controllers."""
    program = our_program(directory)
    flags = (f"--emulated-version=1.{minor}", "--default-service-accounts=false")
    with (
        ClusterProcess(KVSTORED, 1) as store,
        _server(program, store, directory, *flags) as client,
    ):
        yield client


def wait_for_bootstrap(client: Client) -> None:
    """Wait for the last of the objects that our server creates after it has become ready."""
    *_, last = default_levels.objects()
    plural = f"{last['kind'].lower()}s"
    client.get(f"/apis/{last['apiVersion']}/{plural}/{last['metadata']['name']}")


@contextlib.contextmanager
def _server(program: Path, store: ClusterProcess, directory: Path, *flags: str) -> Iterator[Client]:
    tokens = directory / "tokens.csv"
    tokens.write_text(f"{ADMIN},admin,1,system:masters\n{FEW},{FEW},2,staff\n")
    servers = [f"--etcd-servers=http://{store.members[0].endpoint}"]
    flags += (
        f"--token-auth-file={tokens}",
        "--allow-privileged",
        "--service-cluster-ip-range=10.0.0.0/16",
    )
    with (
        real_api_server(program, servers, directory / "server", *flags) as port,
        contextlib.closing(Client(port)) as client,
    ):
        yield client


def generate(client: Client, seed: int) -> Iterator[tuple[str, Iterable[Step]]]:
    """Yield the steps of each section. Those of `SETUP` must have run before the next is taken."""
    yield "bootstrap", reads.bootstrapped(client)
    yield SETUP, reads.setup()
    resources, schemas = served(client)
    yield "discovery", reads.discovery(resources)
    yield "urls", reads.urls(resources)
    written = list(dict.fromkeys((obj["apiVersion"], obj["kind"]) for obj in objects()))
    by_kind = {
        (resource.api_version, resource.kind): resource
        for resource in resources
        if resource.kind not in _UNWRITTEN
    }
    assert not (missing := by_kind.keys() - written), f"objects/ needs an object of {missing}"
    mutator = Mutator(schemas)
    for resource in (by_kind[key] for key in written if key in by_kind):
        name = f"{'' if '/' in resource.api_version else 'core/'}{resource.api_version}"
        name = f"{name}/{resource.kind}"
        others = [
            other for other in resources if other.kind == resource.kind and other is not resource
        ]
        yield name, Writes(resource, schemas, mutator, Random(f"{seed} {name}")).steps(others)


def record(client: Client, seed: int) -> Iterator[Section]:
    """Yield the generated steps with this server's outcomes."""
    for name, steps in generate(client, seed):
        cases = [(step, client.run(step)) for step in steps]
        yield Section(name, [case for case in cases if case[1]["code"] != BLOCKED])


def replay(
    client: Client, sections: Iterable[Section], is_wanted: Callable[[Step], bool] = bool
) -> Iterator[Result]:
    """Send the wanted steps and those that they may depend on, and compare the outcomes."""
    for section in sections:
        for step, expected in section.cases:
            if is_wanted(step) or is_needed(section.name, step):
                actual = client.run(step)
                if expected is not None:
                    yield Result(section.name, step, expected, actual, compare(expected, actual))


def is_needed(section: str, step: Step) -> bool:
    """Return whether later steps may depend on this one."""
    return section == SETUP or step.stores
