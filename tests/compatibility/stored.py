"""Archives data directories, and runs members on them."""

import contextlib
import fcntl
import lzma
import shutil
import subprocess
import tempfile
from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path

from kvstore.testing import KVSTORED, Member, Program
from kvstore.testing.member import MemberPlan
from kvstore.testing.ports import ReservedPorts

PEERS = {name: f"127.83.0.{number}:2380" for number, name in enumerate(("m1", "m2", "m3", "m4"), 1)}
"""The peer addresses of the stored cluster, which are fixed because its data contains them."""
JOINS = "m4"
"""The member that joined as a learner."""
RESTORED = (
    "--name=m1",
    "--initial-cluster=m1=http://127.0.0.1:2380",
    "--initial-advertise-peer-urls=http://127.0.0.1:2380",
)
"""The `snapshot restore` flags for a single member, whose peer URL is never used."""


def pack(members: Iterable[Member], archive: Path) -> None:
    """Archive the members' data directories by name."""
    pack_paths({member.name: member.data_dir for member in members}, archive)


def pack_paths(paths: Mapping[str, Path], archive: Path) -> None:
    """Archive files and directories under the given names, as sparse files."""
    with tempfile.TemporaryDirectory(dir=archive.parent) as scratch:
        for name, path in paths.items():
            # WAL segments are preallocated; turn their zeros into holes.
            copy = ["cp", "-r", "--preserve=mode", "--sparse=always", path, Path(scratch) / name]
            subprocess.run(copy, check=True)
        names = ["--owner=0", "--group=0", "--numeric-owner", "--sort=name"]
        packed = subprocess.run(
            ["tar", "--create", "--sparse", *names, "--directory", scratch, "."],
            stdout=subprocess.PIPE,
            check=True,
        )
    archive.write_bytes(lzma.compress(packed.stdout, preset=9))


def unpack(archive: Path, directory: Path) -> None:
    """Unpack an archive, keeping sparse files sparse."""
    packed = lzma.decompress(archive.read_bytes())
    subprocess.run(["tar", "--extract", "--directory", directory], input=packed, check=True)


def give(member: Member, data: Path) -> None:
    """Install `data` as the data directory of a member that has not started yet."""
    member.data_dir.parent.mkdir(parents=True, exist_ok=True)
    shutil.move(data, member.data_dir)


@contextlib.contextmanager
def alone(
    directory: Path, program: Program = KVSTORED, *, data: Path | None = None
) -> Iterator[Member]:
    """Run a single-member cluster that takes over `data`, or starts empty without it."""
    name = "m1"
    ports = ReservedPorts(2)
    url = f"http://127.0.0.1:{ports.ports[1]}"
    member = Member(
        program,
        MemberPlan(
            name=name,
            directory=directory,
            client_port=ports.ports[0],
            peer_port=ports.ports[1],
            flags=(f"--initial-advertise-peer-urls={url}", f"--initial-cluster={name}={url}"),
        ),
    )
    if data is not None:
        give(member, data)
    try:
        member.start()
        member.wait_until_ready()  # ready, not healthy: it may have alarms
        yield member
    finally:
        member.close()
        ports.release()


@contextlib.contextmanager
def together(
    directory: Path, program: Program = KVSTORED, *flags: str
) -> Iterator[dict[str, Member]]:
    """Prepare three members and a joining one; their fixed addresses are locked for this test."""
    ports = ReservedPorts(len(PEERS))
    urls = [f"{name}=http://{address}" for name, address in PEERS.items()]
    found = {
        name: Member(
            program,
            MemberPlan(
                name=name,
                directory=directory / name,
                client_port=port,
                peer_port=0,
                flags=(
                    f"--listen-peer-urls=http://{address}",
                    f"--initial-advertise-peer-urls=http://{address}",
                    f"--initial-cluster={','.join(urls if name == JOINS else urls[:-1])}",
                    f"--initial-cluster-state={'existing' if name == JOINS else 'new'}",
                    *flags,
                ),
            ),
        )
        for (name, address), port in zip(PEERS.items(), ports.ports, strict=True)
    }
    with fixed_addresses():
        try:
            yield found
        finally:
            for member in found.values():
                member.close()
            ports.release()


@contextlib.contextmanager
def fixed_addresses() -> Iterator[None]:
    """Keep other tests from the peer addresses that stored data contains."""
    with (Path(tempfile.gettempdir()) / "kvstore-stored-cluster.lock").open("ab") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        yield
