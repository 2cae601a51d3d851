"""The cluster of a release's guide is upgraded under writes, and keeps tokens and backups.

It has users, client and peer TLS, and a continuous backup. One member is also downgraded and
upgraded again. After each step, every member must accept all JWTs, and the simple tokens that were
issued since its start. In the end, the state after each step is restored from the one chain.

`make upgrade` runs this, as `python -m tests.compatibility.deployment`.
"""

import re
import secrets
import shutil
import subprocess
import tempfile
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from itertools import count, product
from pathlib import Path
from typing import NamedTuple

import grpc
import pytest

from kvstore.backup.archive import Archive
from kvstore.backup.catalog import ChainListing, list_chains
from kvstore.backup.directory_target import DirectoryTarget
from kvstore.base.cluster_version import NEWEST_VERSION
from kvstore.base.entropy import SystemEntropy
from kvstore.base.errors import InvalidAuthToken, PermissionDenied
from kvstore.client import Client, OutcomeUnknown, Tls, Unavailable, prefix
from kvstore.testing import KVSTORED, Program, wait_until
from tests.compatibility import stored
from tests.compatibility.contents import login
from tests.compatibility.released import CLUSTER_VERSIONS, RELEASED, VERSION_0_2, Release, released
from tests.support.clusters.guide_machines import BIN, Machines, sections

_MACHINES = (1, 2, 3)
_PASSWORD = "a-password-to-look-for"
_WRITTEN = "/app/written/"
_STEP_S = 120.0
_WRITES_PER_STEP = 20


class _Point(NamedTuple):
    """A state that the backup must restore."""

    step: str
    revision: int
    hash: int


class _Deployment(Machines):
    """The machines of a release's guide, on each of which either version can run."""

    def __init__(self, directory: Path, release: Release, *, has_jwt: bool) -> None:
        super().__init__(directory)
        self.released = Path(release.command("kvstored")).parent
        self.target = directory / "backups"
        self._guide = sections(release.tree)
        self._flags = [f"--backup-target={self.target}", "--auth-token-ttl=3600"]
        if has_jwt:
            key = directory / "jwt.key"
            key.write_text(secrets.token_hex(32))
            self._flags.append(f"--auth-token=jwt,sign-method=HS256,priv-key={key},ttl=1h")
        self._running: dict[int, subprocess.Popen[bytes]] = {}

    @contextmanager
    def deployed(self) -> Iterator[None]:
        """Follow the guide with the release's commands; kill the members on exit."""
        self.programs = self.released
        self.run(self.text(self._example("tls init")))
        try:
            for machine in _MACHINES:
                self.start(machine, self.released)
            self.wait_until_ready()
            self._flags.append("--initial-cluster-state=existing")
            users = self._guide["Authentication"][0].text
            self.operate(re.sub(r"user add \w+", rf"\g<0>:{_PASSWORD}", users))
            yield
        finally:
            for process in self._running.values():
                process.kill()
                process.wait()

    def operate(self, script: str) -> str:
        """Run a script with the guide's variables."""
        return self.run(self.text(self._example("export ")) + script)

    def start(self, machine: int, programs: Path) -> None:
        self.programs = programs
        self._running[machine] = self.service(self._example("ExecStart="), machine, *self._flags)

    def stop(self, machine: int) -> None:
        self._running[machine].terminate()
        assert self._running[machine].wait(_STEP_S) == 0

    def client(self, *machines: int, user: str | None = None, token: str | None = None) -> Client:
        urls = [f"https://{self._endpoint(machine)}" for machine in machines]
        password = None if user is None else _PASSWORD
        return Client(urls, tls=self._tls(), user=user, password=password, token=token)

    def token(self, machine: int) -> str:
        """Log in as `app`."""
        tls = self._tls()
        credentials = grpc.ssl_channel_credentials(tls.ca, tls.key, tls.certificate)
        with grpc.secure_channel(self._endpoint(machine), credentials) as channel:
            return dict(login(channel, "app", _PASSWORD))["token"]

    def _endpoint(self, machine: int) -> str:
        return self.text(f"db{machine}.lan:2379")

    def _tls(self) -> Tls:
        files = Path(self.text("/etc/kvstore/tls"))
        return Tls.from_files(
            ca=files / "ca.pem", certificate=files / "client.pem", key=files / "client-key.pem"
        )

    def _example(self, text: str) -> str:
        return next(
            block.text for block in self._guide["Deploying three members"] if text in block.text
        )


class _Upgrade:
    """The steps, and what must hold after each."""

    def __init__(self, machines: _Deployment, release: Release, *, has_jwt: bool) -> None:
        self._machines = machines
        self._release = release
        self._has_jwt = has_jwt
        self._known: dict[int, list[str]] = {machine: [] for machine in _MACHINES}
        """The tokens that each member must accept."""
        self._acknowledged: list[tuple[int, str]] = []
        """The revision and the key of each write."""
        self._points: list[_Point] = []

    def run(self) -> None:
        machines = self._machines
        with machines.deployed(), self._writing():
            self._lead(3)
            before = self._check("all run the release")
            self._replace(1, BIN)
            self._check("db1 is upgraded")
            self._lead(1)
            self._check("db1 leads")
            self._lead(3)
            self._replace(2, BIN)
            self._check("db2 is upgraded, and the release leads again")
            self._replace(3, BIN)
            hashed = self._check("all are upgraded")
            self._downgrade(2)
            self._check("db2 is downgraded")
            self._replace(2, BIN)
            hashed += self._check("db2 is upgraded again")
            said = machines.operate(f"kvstorectl --user root:{_PASSWORD} cluster-version raise")
            assert f"cluster version {NEWEST_VERSION}" in said, said
            hashed += self._check(f"the cluster version is {NEWEST_VERSION}")
        self._check_secrets(before, hashed)
        self._check_chain()

    # --- steps

    @contextmanager
    def _writing(self) -> Iterator[None]:
        """Write through one client, which logs in again by itself when it has to."""
        is_over = threading.Event()

        def write() -> None:
            with self._machines.client(*_MACHINES, user="app") as client:
                for number in count():
                    if is_over.wait(0.02):
                        return
                    key = f"{_WRITTEN}{number}"
                    with suppress(OutcomeUnknown, Unavailable):  # a member is stopping
                        self._acknowledged.append((client.put(key, key).header.revision, key))

        with ThreadPoolExecutor(1) as pool:
            writer = pool.submit(write)
            try:
                yield
            finally:
                is_over.set()
                writer.result()

    def _lead(self, machine: int) -> None:
        with self._machines.client(*_MACHINES, user="root") as client:
            (wanted,) = (peer for peer in client.member_list() if peer.name == f"db{machine}")
            client.move_leader(wanted.member_id)

    def _replace(self, machine: int, programs: Path) -> None:
        self._machines.stop(machine)
        self._start(machine, programs)

    def _start(self, machine: int, programs: Path) -> None:
        self._machines.start(machine, programs)
        self._machines.wait_until_ready()
        if not self._has_jwt:  # in every release, a member forgets them when it restarts
            self._known[machine].clear()

    def _downgrade(self, machine: int) -> None:
        """Version 0.2.0 applies a hashed token, and must not take anything else for that token."""
        self._machines.stop(machine)
        token = self._machines.token(machine % len(_MACHINES) + 1)
        self._start(machine, self._machines.released)
        if not self._has_jwt:
            index = token.partition(".")[2]
            with (
                self._machines.client(machine, token=f".{index}") as client,
                pytest.raises(InvalidAuthToken),
            ):
                client.get("/app/probe")

    # --- checks

    def _check(self, step: str) -> list[str]:
        """Log in on each member, try all tokens, and note a state; return the new tokens."""
        issued = [self._machines.token(machine) for machine in _MACHINES]
        for machine, known in self._known.items():
            known.extend(issued)
            for token in known:
                with self._machines.client(machine, token=token) as client:
                    client.put("/app/probe", step)
                    with pytest.raises(PermissionDenied):
                        client.put("/other", step)
        wanted = len(self._acknowledged) + _WRITES_PER_STEP
        wait_until(lambda: len(self._acknowledged) >= wanted, timeout_s=_STEP_S, what="writes")
        revision, _ = self._acknowledged[-1]
        hashes = set()
        for machine in _MACHINES:
            with self._machines.client(machine, user="root") as client:
                client.get("/app/probe")  # waits until the member has the revision
                hashes.add(client.hash_kv(revision).hash)
        (agreed,) = hashes
        self._points.append(_Point(step, revision, agreed))
        wait_until(lambda: self._backed_up() > revision, timeout_s=_STEP_S, what="the backup")
        accepted = [len(known) for known in self._known.values()]
        print(f"  {step}: revision {revision}, tokens accepted {accepted}", flush=True)
        return issued

    def _backed_up(self) -> int:
        target = DirectoryTarget(self._machines.target)
        ends = [ChainListing(target, chain).end for chain in list_chains(target)]
        return max((end.revision for end in ends if end is not None), default=0)

    def _check_secrets(self, before: list[str], hashed: list[str]) -> None:
        target = DirectoryTarget(self._machines.target)
        archive, (chain,) = Archive(target, None, SystemEntropy()), list_chains(target)
        pieces = ChainListing(target, chain).all_changes()
        held = b"".join(archive.read(str(piece)) for piece in pieces)

        def is_held(token: str) -> bool:
            return max(token.split("."), key=len).encode() in held

        assert _PASSWORD.encode() not in held
        assert not any(map(is_held, hashed))
        if self._release.commit == VERSION_0_2 and not self._has_jwt:
            assert all(map(is_held, before)), "the search would find no token"
        else:
            assert not any(map(is_held, before))

    def _check_chain(self) -> None:
        machines = self._machines
        machines.programs = BIN
        machines.run(f"kvstorectl backup verify {machines.target}")
        for point in self._points:
            self._restore(point, KVSTORED)
        print(f"  one chain restores all {len(self._points)} states", flush=True)
        if CLUSTER_VERSIONS[self._release.commit] == NEWEST_VERSION:
            machines.programs = machines.released
            self._restore(self._points[-1], self._release.program)
            print("  the release restores the last one too", flush=True)

    def _restore(self, point: _Point, program: Program) -> None:
        machines = self._machines
        with tempfile.TemporaryDirectory(dir=machines.directory) as scratch:
            data = Path(scratch) / "data"
            flags = " ".join((f"--to-revision={point.revision}", *stored.RESTORED))
            machines.run(f"kvstorectl backup restore {machines.target} --data-dir={data} {flags}")
            with (
                stored.alone(Path(scratch) / "restored", program, data=data) as member,
                Client(member.endpoint, user="root", password=_PASSWORD) as root,
                Client(member.endpoint, user="app", password=_PASSWORD) as app,
            ):
                found = app.range(prefix(_WRITTEN))
                assert found.header.revision == point.revision, point
                assert root.hash_kv(point.revision).hash == point.hash, point
                wanted = {write for write in self._acknowledged if write[0] <= point.revision}
                assert {(kv.mod_revision, kv.key.decode()) for kv in found.kvs} >= wanted, point
                with pytest.raises(PermissionDenied):
                    app.get("/other")


def main() -> None:
    """Upgrade 0.2.0 and the last release, with each kind of token. A failure keeps the files."""
    for release, has_jwt in product(map(released, (VERSION_0_2, RELEASED)), (False, True)):
        directory = Path(tempfile.mkdtemp(prefix="kvstore-deployment-"))
        kind = "JWTs" if has_jwt else "simple tokens"
        print(f"the guide's cluster of {release.commit} with {kind}, in {directory}", flush=True)
        _Upgrade(_Deployment(directory, release, has_jwt=has_jwt), release, has_jwt=has_jwt).run()
        shutil.rmtree(directory)
    print("deployment: ok")


if __name__ == "__main__":
    main()
