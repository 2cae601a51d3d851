"""A cluster that begins as one member on a given directory, and whose members come and go."""

import os
import shutil
import subprocess
import sys
from collections import deque
from collections.abc import Callable, Iterable
from contextlib import ExitStack
from pathlib import Path

import grpc

from kvstore.base import member_http, system_calls
from kvstore.testing.ports import ReservedPorts
from kvstore.testing.process import ServerProcess, member_flags
from kvstore.testing.program import Program
from kvstore.testing.waiting import wait_until
from kvstore.wire.pb import rpc_pb2, rpc_pb2_grpc
from kvstore_bench.members import inherited_environment

TIMEOUT_S = 1800.0
_QUOTA = f"--quota-backend-bytes={64 << 30}"
_CHANNEL_OPTIONS = (
    ("grpc.enable_http_proxy", 0),
    ("grpc.max_receive_message_length", -1),
    ("grpc.initial_reconnect_backoff_ms", 100),
    ("grpc.max_reconnect_backoff_ms", 100),
)
_NOT_YET = (
    grpc.StatusCode.UNAVAILABLE,
    grpc.StatusCode.DEADLINE_EXCEEDED,
    grpc.StatusCode.FAILED_PRECONDITION,
)


class Member:
    """One server, and a connection to it that retries nothing."""

    def __init__(self, program: Program, directory: Path, stack: ExitStack) -> None:
        """`stack` ends the process. The member is named after its data directory."""
        self.program, self.directory = program, directory
        ports = ReservedPorts(2)
        stack.callback(ports.release)
        self.endpoint, peer = (f"127.0.0.1:{port}" for port in ports.ports)
        self.peer_url = f"http://{peer}"
        self.process = ServerProcess(program.name, directory.with_suffix(".log"))
        stack.callback(self.process.kill)
        self.channel = stack.enter_context(grpc.insecure_channel(self.endpoint, _CHANNEL_OPTIONS))
        self.kv = rpc_pb2_grpc.KVStub(self.channel)
        self.maintenance = rpc_pb2_grpc.MaintenanceStub(self.channel)
        self.membership = rpc_pb2_grpc.ClusterStub(self.channel)

    def launch(self, members: Iterable["Member"], *flags: str) -> None:
        """Start the process, as one of `members`."""
        name, url = self.directory.name, f"http://{self.endpoint}"
        peers = [f"{member.directory.name}={member.peer_url}" for member in members]
        command = [
            *self.program.command,
            *member_flags(name, self.directory, client_urls=url, peer_url=self.peer_url),
            f"--initial-advertise-peer-urls={self.peer_url}",
            f"--initial-cluster={','.join(peers)}",
            f"--initial-cluster-state={'existing' if len(peers) > 1 else 'new'}",
            _QUOTA,
            *flags,
        ]
        self.process.launch(command, {**inherited_environment(), **self.program.environment})

    def retry(self, attempt: Callable[[], object], what: str) -> None:
        """Repeat a call while this member is not ready for it, or it returns False."""

        def has_succeeded() -> bool:
            if not self.process.is_running:
                raise RuntimeError(self.process.end_of_log("has exited"))
            try:
                return attempt() is not False
            except grpc.RpcError as error:
                if error.code() not in _NOT_YET:
                    raise
                return False

        wait_until(has_succeeded, timeout_s=TIMEOUT_S, what=what, poll_s=0.1)

    def wait_until_serving(self) -> None:
        """Wait for a linearizable read."""
        self.retry(lambda: self.kv.Range(rpc_pb2.RangeRequest(key=b"-"), 10), "a read")

    def status(self) -> rpc_pb2.StatusResponse:
        return self.maintenance.Status(rpc_pb2.StatusRequest(), TIMEOUT_S)

    def file_bytes(self) -> int:
        """Return the size of the current data file. kvstore's `dbSize` leaves out its indexes."""
        files = [*self.directory.glob("member/*/data.mdb"), *self.directory.glob("member/snap/db")]
        return max(map(Path.stat, files), key=lambda status: status.st_mtime).st_size

    def write(self, transactions: Iterable[rpc_pb2.TxnRequest]) -> None:
        """Send transactions, four at a time."""
        pending: deque[Callable[[], object]] = deque()
        for request in transactions:
            pending.append(self.kv.Txn.future(request, TIMEOUT_S).result)
            if len(pending) == 4:
                pending.popleft()()
        for wait in pending:
            wait()

    def compact(self) -> None:
        """Remove all history, and wait until it is gone."""
        # A tombstone at exactly the compact revision would be kept.
        revision = self.kv.Put(rpc_pb2.PutRequest(key=b"-"), TIMEOUT_S).header.revision
        self.kv.Compact(rpc_pb2.CompactionRequest(revision=revision, physical=True), TIMEOUT_S)

    def snapshots_received(self) -> float:
        page = member_http.get(f"http://{self.endpoint}/metrics", timeout_s=TIMEOUT_S).text
        name = "etcd_network_snapshot_receive_success"
        return sum(float(line.split()[-1]) for line in page.splitlines() if line.startswith(name))

    def flush(self, *, evict: bool = False) -> None:
        """Write a stopped member's files to disk, and optionally drop them from the page cache."""
        for path in filter(Path.is_file, self.directory.rglob("*")):
            with path.open("rb") as file:
                system_calls.sync(file.fileno())
                if sys.platform == "linux" and evict:
                    os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)

    def wipe(self) -> None:
        """Kill the process, and delete its data."""
        self.process.kill()
        shutil.rmtree(self.directory)


class Cluster(ExitStack):
    """The members of one program. `first` leads unless there is an election."""

    def __init__(self, program: Program, directory: Path) -> None:
        super().__init__()
        self.program, self.directory = program, directory
        self.is_etcd = program.name == "etcd"
        self.first = Member(program, directory / "m0", self)
        self.members = [self.first]

    def start(self, *flags: str) -> None:
        """Start the first member, which may have had another port when its data was written."""
        first = self.first
        first.launch(self.members, *flags)
        first.wait_until_serving()
        own_id = first.status().header.member_id
        update = rpc_pb2.MemberUpdateRequest(ID=own_id, peerURLs=[first.peer_url])
        first.membership.MemberUpdate(update, TIMEOUT_S)

    def add_learner(self) -> Member:
        """Add a member, and wait until it has caught up."""
        member = Member(self.program, self.directory / f"m{len(self.members)}", self)
        request = rpc_pb2.MemberAddRequest(peerURLs=[member.peer_url], isLearner=True)
        self.first.retry(lambda: self.first.membership.MemberAdd(request, TIMEOUT_S), "a learner")
        self.members.append(member)
        member.launch(self.members)
        self._wait_until_caught_up(member)
        return member

    def add_voter(self) -> Member:
        member = self.add_learner()
        request = rpc_pb2.MemberPromoteRequest(ID=member.status().header.member_id)
        self.first.retry(lambda: self.first.membership.MemberPromote(request, TIMEOUT_S), "a voter")
        return member

    def remove_last(self) -> None:
        member = self.members.pop()
        request = rpc_pb2.MemberRemoveRequest(ID=member.status().header.member_id)
        self.first.retry(lambda: self.first.membership.MemberRemove(request, TIMEOUT_S), "removal")
        member.wipe()

    def replace_last(self) -> Member:
        """Wipe a voter, and wait until it votes again. etcd needs an operator for that."""
        if self.is_etcd:
            self.remove_last()
            return self.add_voter()
        member = self.members[-1]
        member.wipe()
        member.launch(self.members)
        self._wait_until_caught_up(member)
        member.retry(lambda: not member.status().isLearner, "a voter")
        return member

    def run_tool(self, etcd_tool: str, *arguments: str) -> None:
        """Run the program of this name beside etcd, or else kvstorectl."""
        *start, last = self.program.command
        if self.is_etcd or not start:
            tool = str(Path(last).with_name(etcd_tool if self.is_etcd else "kvstorectl"))
        else:
            tool = "kvstore.cli.control"
        environment = {**inherited_environment(), **self.program.environment}
        done = subprocess.run(
            [*start, tool, *arguments], env=environment, capture_output=True, text=True, check=False
        )
        if done.returncode:
            raise RuntimeError(f"{tool} {' '.join(arguments)} failed: {done.stderr}")

    def _wait_until_caught_up(self, member: Member) -> None:
        """Wait until a member has the revision that the first had one poll earlier."""
        read = rpc_pb2.RangeRequest(key=b"-", serializable=True)
        wanted = [self.first.kv.Range(read, TIMEOUT_S).header.revision]

        def has_caught_up() -> bool:
            wanted.append(self.first.kv.Range(read, TIMEOUT_S).header.revision)
            return member.kv.Range(read, 1).header.revision >= wanted[-2]

        member.retry(has_caught_up, "a member to catch up")
