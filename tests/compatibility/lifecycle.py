"""Directories that a release has left in each phase open, and embedded nodes upgrade in turn.

`make upgrade` runs this, as `python -m tests.compatibility.lifecycle [COMMIT]`.
"""

import os
import secrets
import shutil
import subprocess
import sys
import tempfile
from contextlib import ExitStack
from pathlib import Path

from kvstore.client import Client
from kvstore.embed import make_cluster_of_one
from kvstore.testing import KVSTORED, Cluster
from kvstore.testing.waiting import wait_until
from tests.compatibility.released import Release, released
from tests.e2e.embed import processes
from tests.support.clusters.process import MemberProcess, Place
from tests.support.ports import free_ports

_STEP_S = 120.0
_APPLICATION = """
import sys
from kvstore.client import prefix
from kvstore.embed import Node

directory, address, secret, *peers = sys.argv[1:]
with Node(directory, address=address, peers=peers, secret=secret, timeout=120) as node:
    for key in sys.stdin:
        node.client.put("key/" + key, "")
        print(node.client.range(prefix("key/")).count, flush=True)
"""


def check_recovering(release: Release) -> None:
    cluster = Cluster(3, program=release.program, flags=())
    with ExitStack() as stack:
        stack.callback(cluster.close)
        first = cluster.members[0]
        first.start()
        wait_until(
            (first.data_dir / "member/wal/recovering").exists,
            timeout_s=_STEP_S,
            what="the marker of a recovery",
        )
        first.kill()
        first.program = KVSTORED
        cluster.start()
        stack.enter_context(first.client()).put("k", "v")


def check_under_repair(release: Release) -> None:
    with Cluster(3, program=release.program, flags=()) as cluster:
        emptied, absent, _ = cluster.members
        with cluster.client() as client:
            client.put("k", "v")
        absent.kill()
        emptied.kill()
        shutil.rmtree(emptied.data_dir)
        emptied.start()
        wait_until(
            (emptied.data_dir / "member/repair.json").exists,
            timeout_s=_STEP_S,
            what="the record of a repair",
        )
        emptied.kill()
        emptied.program = KVSTORED
        cluster.start()
        with emptied.client() as client:
            assert client.get("k").value == b"v"


def check_waiting_for_peers(release: Release) -> None:
    ports = free_ports(6)
    flags = ["--peers=" + ",".join(f"http://127.0.0.1:{port}" for port in ports[3:])]
    with tempfile.TemporaryDirectory() as directory, ExitStack() as stack:

        def start(program, number: int) -> MemberProcess:
            name, client, peer = f"m{number}", ports[number], ports[3 + number]
            place = Place(
                name=name, directory=Path(directory, name), client_port=client, peer_port=peer
            )
            node = MemberProcess(program, place, flags)
            stack.callback(node.kill)
            node.start()
            return node

        waiting = start(release.program, 0)
        waiting.wait_for_log("waiting for peers")
        waiting.kill()
        for node in [start(KVSTORED, 0), start(release.program, 1), start(release.program, 2)]:
            node.wait_for(node.has_served, "ready", _STEP_S)
        stack.enter_context(Client(waiting.endpoint)).put("k", "v")


def check_embedded(release: Release) -> None:
    """Upgrade three voters and a read replica, with TLS, and take them back."""
    addresses, secret = [f"127.0.0.1:{port}" for port in free_ports(4)], secrets.token_hex(32)
    old, new = (release.python, release.environment), (sys.executable, {})
    with tempfile.TemporaryDirectory() as directory, ExitStack() as stack:

        def start(address: str, python, environment) -> subprocess.Popen:
            data = Path(directory, address.rpartition(":")[2])
            application = subprocess.Popen(
                [python, "-c", _APPLICATION, data, address, secret, *addresses[:3]],
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                env=os.environ | environment,
                text=True,
            )
            return stack.enter_context(application)

        running, written = {address: start(address, *old) for address in addresses}, []

        def write_through_all() -> None:
            for application in running.values():
                written.append(len(written))
                print(written[-1], file=application.stdin, flush=True)
                assert application.stdout.readline() == f"{len(written)}\n"

        write_through_all()
        for version in (new, old):
            for address in addresses:
                running[address].stdin.close()
                assert running[address].wait(_STEP_S) == 0
                running[address] = start(address, *version)
                write_through_all()


def check_overlapping(release: Release) -> None:
    """The member follows a deploy and its rollback, in which both versions have the node open."""
    variables = [f"{name}={value}" for name, value in release.environment.items()]
    address = f"127.0.0.1:{free_ports(1)[0]}"
    clustered = {"address": address, "peers": address, "secret": secrets.token_hex(32)}
    count = "result = node.client.within(120).counter('deploys').add()"
    for options in ({}, clustered):
        with (
            tempfile.TemporaryDirectory(suffix=" with spaces") as directory,
            processes.application(
                inside=lambda words: ["env", *variables, release.python, *words[1:]]
            ) as old,
            processes.application() as new,
        ):
            data = Path(directory).resolve()
            opening = processes.opening(data, **options)
            assert old.run(opening + count) == 1
            for number, leaving, coming in ((2, old, new), (4, new, old)):
                before = processes.members_of(data)
                assert coming.run(opening + count) == number
                assert processes.members_of(data) == before
                assert leaving.run("node.close()") is None
                wait_until(
                    lambda data=data, before=before: {*processes.members_of(data)} - {*before},
                    timeout_s=_STEP_S,
                    what="the member of the other version",
                )
                assert coming.run(count) == number + 1
            assert old.run("node.close()") is None
            make_cluster_of_one(data, address=None)
            assert new.run(f"{processes.opening(data)}{count}; node.close()") == 6


def check_upgraded_in_place(release: Release) -> None:
    """An application that has imported the release opens a node after `pip install --upgrade`."""
    application = """
import os, sys
from kvstore.embed import Node

sys.executable = sys.argv[1]
os.environ.pop("PYTHONPATH", None)
with Node(sys.argv[2], timeout=120) as node:
    node.client.put("k", "v")
"""
    with tempfile.TemporaryDirectory(suffix=" with spaces") as directory:
        command = [release.python, "-P", "-c", application, sys.executable, directory]
        subprocess.run(command, env=os.environ | release.environment, check=True)


if __name__ == "__main__":
    chosen = released(*sys.argv[1:])
    for check in (
        check_recovering,
        check_under_repair,
        check_waiting_for_peers,
        check_embedded,
        check_overlapping,
        check_upgraded_in_place,
    ):
        check(chosen)
        print(f"{check.__name__} passes with {chosen.commit}")
