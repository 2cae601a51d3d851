"""Simulates hosts with network namespaces, and injects faults into their links and disks.

Each host has two links: one to a bridge for peers, which supports delay, bandwidth limits and
packet loss, and one to a bridge for clients. The bridges and the clients are in this process's
namespace.
"""

import os
import socket
import subprocess
import tempfile
from collections.abc import Iterable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any

from kvstore.testing import wait_until
from tests.interop.peers.hosts.isolation import require_isolation

CLIENT = 100
"""The number of the clients' host. Members' hosts are numbered from 1."""
_PEERS, _CLIENTS = "10.77.0", "10.78.0"
_FILTER = "ip faults input"
_DISK_MIB = 1000


class Machines:
    """The hosts of one cluster, as created by `machines`."""

    def __init__(self, count: int, directory: Path, logs: Path, cleanup: ExitStack) -> None:
        self.hosts = list(range(1, count + 1))
        self.directory = directory
        self.logs = logs
        self._cleanup = cleanup
        self._addresses = {host: f"{_PEERS}.{host}" for host in self.hosts}
        self._names = directory / "hosts"

    def connect(self, round_trip_ms: int) -> None:
        """Create the hosts, with this round-trip time between any two."""
        # `ip netns` keeps its names in /run/netns, which must not be the machine's.
        self.run(CLIENT, "mkdir -p /run/netns; mount -t tmpfs names /run/netns")
        for bridge in ("peers", "clients"):
            self.run(CLIENT, f"ip link add {bridge} up type bridge")
        self.run(CLIENT, f"ip addr add {self.client_address(CLIENT)}/24 dev clients")
        for host in self.hosts:
            self._add_host(host)
            if round_trip_ms:
                self._delay(host, round_trip_ms / 4)  # two links, each in both directions
        for host in (CLIENT, *self.hosts):
            self.run(host, "ip link set lo up; nft add table ip faults")
            self.run(host, f"nft 'add chain {_FILTER} {{ type filter hook input priority 0; }}'")
        self.publish_names()
        self.run(CLIENT, f"mount --bind {self._names} /etc/hosts")

    def _add_host(self, host: int) -> None:
        self.run(CLIENT, f"ip netns add host{host}")
        for bridge in ("peers", "clients"):
            self.run(
                CLIENT,
                f"ip link add {bridge}{host} up master {bridge} "
                f"type veth peer name {bridge} netns host{host}",
            )
        self.run(
            host,
            f"ip link set peers address {_hardware_address(host)} up; ip link set clients up;"
            f"ip addr add {self._addresses[host]}/24 dev peers;"
            f"ip addr add {self.client_address(host)}/24 dev clients",
        )
        # Without ARP, a dead link drops packets silently, as it does behind a router.
        for other in self.others(host):
            neighbour = f"{self._addresses[other]} lladdr {_hardware_address(other)}"
            self.run(host, f"ip neigh replace {neighbour} dev peers")

    def _delay(self, host: int, one_way_ms: float) -> None:
        """Put VDE's `wirefilter` into a host's peer link: many kernels are built without netem."""
        self.run(
            CLIENT,
            f"ip link add near{host} up type bridge; ip link set peers{host} master near{host};"
            f"ip tuntap add in{host} mode tap; ip tuntap add out{host} mode tap;"
            f"ip link set in{host} master near{host} txqueuelen 10000 up;"
            f"ip link set out{host} master peers txqueuelen 10000 up",
        )
        hub = self.directory / f"hub{host}"
        # Both processes exit when their standard input is closed.
        switch = ["vde_switch", "--hub", "--tap", f"in{host}", "--sock", hub]
        self.spawn(CLIENT, switch, "links", stdin=subprocess.PIPE)
        # The socket file exists before the hub listens, and wirefilter does not retry.
        wait_until(lambda: _is_listening(hub / "ctl"), what=f"vde_switch, see {self.logs}")
        delay = ["wirefilter", "-v", f"{hub}:tap://out{host}", "-d", one_way_ms]
        self.spawn(CLIENT, delay, "links", stdin=subprocess.PIPE)

    # --- processes

    def run(self, host: int, script: str) -> None:
        """Run shell commands on a host."""
        subprocess.run([*_entering(host), "sh", "-ec", script], check=True, stdout=2)

    def spawn(
        self, host: int, command: Sequence[object], log: str, **options: Any
    ) -> subprocess.Popen[str]:
        """Start a process on a host; it is killed at cleanup. `options` go to `Popen`."""
        with (self.logs / f"{log}.log").open("a") as file:
            words = [*_entering(host), *map(str, command)]
            process = subprocess.Popen(words, text=True, stderr=file, **{"stdout": file, **options})
        self._cleanup.callback(process.wait)
        self._cleanup.callback(process.kill)
        return process

    # --- addresses

    def others(self, host: int) -> list[int]:
        """Return the members' hosts without this one."""
        return [other for other in self.hosts if other != host]

    def client_address(self, host: int) -> str:
        """Return a host's address on the clients' network."""
        return f"{_CLIENTS}.{host}"

    def name(self, host: int) -> str:
        """Return the DNS name that peers use for a host."""
        return f"m{host}.kvstore.test"

    def renumber(self, host: int) -> None:
        """Give a host a new peer address; DNS has the old one until `publish_names`."""
        old, new = self._addresses[host], f"{_PEERS}.{host + 10}"
        self.run(host, f"ip addr del {old}/24 dev peers; ip addr add {new}/24 dev peers")
        self._addresses[host] = new

    def publish_names(self) -> None:
        """Make the hosts' names resolve to their current addresses."""
        lines = [f"{address} {self.name(host)}\n" for host, address in self._addresses.items()]
        self._names.write_text("".join(["127.0.0.1 localhost\n", *lines]))

    # --- faults

    def drop(self, source: int, target: int, condition: str = "") -> None:
        """Make `target` silently drop packets from `source` that match an nft condition."""
        is_client = CLIENT in (source, target)
        address = self.client_address(source) if is_client else self._addresses[source]
        self.run(target, f"nft 'add rule {_FILTER} ip saddr {address} {condition} drop'")

    def cut(self, host: int, others: Iterable[int]) -> None:
        """Drop all packets between a host and others."""
        for other in others:
            self.drop(host, other)
            self.drop(other, host)

    def lose(self, percent: int) -> None:
        """Drop this share of the packets between peers."""
        for host in self.hosts:
            condition = f"iifname peers numgen random mod 100 < {percent}"
            self.run(host, f"nft 'add rule {_FILTER} {condition} drop'")

    def heal(self) -> None:
        """Stop dropping packets."""
        for host in (CLIENT, *self.hosts):
            self.run(host, f"nft flush chain {_FILTER}")

    def limit_sending(self, host: int, megabits: int) -> None:
        """Limit the bandwidth from a host to its peers."""
        self.run(host, f"tc qdisc add dev peers root {_token_bucket(megabits)}")

    def limit_receiving(self, host: int, megabits: int) -> None:
        """Limit the bandwidth to a host from its peers."""
        self.run(CLIENT, f"tc qdisc add dev peers{host} root {_token_bucket(megabits)}")

    def use_cubic(self) -> None:
        """Make new connections use CUBIC, the usual Linux default, regardless of this machine's."""
        for host in self.hosts:
            self.run(host, f"ip route change {_PEERS}.0/24 dev peers congctl cubic")

    def make_disk(self) -> Path:
        """Return a new ext4 file system, backed by a file in a second new file system."""
        self._mount(self.directory / "device.img", self.directory / "device", _DISK_MIB + 200)
        self._mount(self.directory / "device/disk.img", self.directory / "disk", _DISK_MIB)
        return self.directory / "disk"

    def _mount(self, image: Path, place: Path, size_mib: int) -> None:
        place.mkdir()
        self.run(
            CLIENT,
            f"truncate -s {size_mib}M {image}; mkfs.ext4 -q -E lazy_itable_init=0 {image};"
            f"mount -o loop {image} {place}",
        )
        self._cleanup.callback(self.run, CLIENT, f"umount --lazy {place}")

    @contextmanager
    def frozen(self, *, device: bool) -> Iterator[None]:
        """Freeze the file system of `make_disk`, or its device, in which case only fsyncs hang."""
        place = self.directory / ("device" if device else "disk")
        assert os.path.ismount(place), "fsfreeze would freeze the filesystem around it"
        try:
            self.run(CLIENT, f"fsfreeze --freeze {place}")
            yield
        finally:
            self.run(CLIENT, f"fsfreeze --unfreeze {place}")


@contextmanager
def machines(count: int, round_trip_ms: int, logs: Path) -> Iterator[Machines]:
    """Create connected hosts; the output of their processes goes to files in `logs`."""
    require_isolation()
    logs.mkdir(parents=True)
    with tempfile.TemporaryDirectory(prefix="kvstore-hosts-") as directory, ExitStack() as cleanup:
        made = Machines(count, Path(directory), logs, cleanup)
        made.connect(round_trip_ms)
        yield made


def _is_listening(path: Path) -> bool:
    with socket.socket(socket.AF_UNIX) as probe:
        return probe.connect_ex(str(path)) == 0


def _entering(host: int) -> list[str]:
    return [] if host == CLIENT else ["ip", "netns", "exec", f"host{host}"]


def _hardware_address(host: int) -> str:
    return f"02:00:00:00:77:{host:02x}"


def _token_bucket(megabits: int) -> str:
    return f"tbf rate {megabits}mbit burst 32kb latency 50ms"
