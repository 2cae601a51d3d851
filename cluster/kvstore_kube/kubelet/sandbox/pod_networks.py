"""Gives each pod a network namespace, connected to the host by a veth pair.

The host has a route to each pod, and a pod's default route points to the host. The host's end of
the pair has a fixed MAC address, so pods need no ARP. Namespaces are named, so they outlive the
kubelet and the pod's containers.
"""

import asyncio
import ctypes
import json
import logging
import os
import shutil
import socket
from collections.abc import Callable, Collection, Sequence
from concurrent.futures import ThreadPoolExecutor
from ipaddress import IPv4Address, ip_address, ip_network
from pathlib import Path
from typing import TypeVar

from kvstore_kube.kubelet.runtime.interface import CannotStart
from kvstore_kube.kubelet.sandbox.host_ports import HostPort, forwarding, removal

T = TypeVar("T")
logger = logging.getLogger(__name__)

NAMESPACES = Path("/run/netns")
_NAME = "pod-"
_SETTINGS = Path("/proc/sys/net/ipv4/conf")
"""A directory per interface. /sys/class/net would show another network after `nsenter --net`."""
_FIRST_PORT = Path("/proc/sys/net/ipv4/ip_unprivileged_port_start")
_GATEWAY = "169.254.1.1"
"""The pods' next hop: a dummy address that only resolves to the fixed MAC address."""
_HARDWARE = "ee:ee:ee:ee:ee:ee"
_COMPLETE = "joined"
"""The interface alias that marks a finished setup; the kubelet may be killed midway."""
_PUBLIC = "+ports"
"""The alias suffix of a pod that has an nftables table for host ports."""
_CLONE_NEWNET = 0x40000000
_GUARD = """\
add table ip {0}-guard
add chain ip {0}-guard raw {{ type filter hook prerouting priority -300; }}
add rule ip {0}-guard raw iifname "{0}" ip daddr 127.0.0.0/8 drop
add rule ip {0}-guard raw iifname "{0}" ip saddr 127.0.0.0/8 drop
"""
"""`route_localnet` would open the host's loopback ports, such as the store's, to a pod. These rules
come before NAT, so a Service can still lead to the API server."""


class PodNetworks:
    """Creates and removes pod networks. `node` is the host's address as pods see it.

    If the node has its own network, `on_machine` is the prefix for commands in the machine's.
    """

    def __init__(self, node: str, on_machine: Sequence[str] = ()) -> None:
        self._node = node
        self._on_machine = on_machine
        self._nft_lock = asyncio.Lock()

    def namespace(self, address: str) -> Path:
        """Return the path of the network namespace of the pod with this IP."""
        return NAMESPACES / f"{_NAME}{address}"

    def exists(self, address: str) -> bool:
        """Whether the pod with this IP still has its namespace and its interface."""
        return self.namespace(address).exists() and (_SETTINGS / _interface(address)).exists()

    async def join(self, address: str, ports: Sequence[HostPort] = ()) -> None:
        """Create a pod's network unless it exists, and forward the host `ports` to it.

        Raises:
            CannotStart: the network cannot be set up.
        """
        interface = _interface(address)
        if (await _alias(interface)).startswith(_COMPLETE):
            return
        await self.leave(address)
        name = self.namespace(address).name
        await _ip(
            f"netns add {name}",
            f"link add {interface} address {_HARDWARE} type veth peer name eth0 netns {name}",
            f"link set {interface} up",
            f"route replace {address}/32 dev {interface} src {self._node}",
        )
        if shutil.which("nft"):
            await self._nft(_GUARD.format(interface))
        for setting in ("forwarding", "route_localnet"):  # the API server listens at 127.0.0.1
            (_SETTINGS / interface / setting).write_text("1")
        await _ip(
            "link set lo up",
            f"addr add {address}/32 dev eth0",
            "link set eth0 up",
            f"route add {_GATEWAY} dev eth0 scope link",
            f"route add default via {_GATEWAY} dev eth0",
            f"neigh add {_GATEWAY} lladdr {_HARDWARE} dev eth0 nud permanent",
            inside=name,
        )
        await _inside(self.namespace(address), _free_low_ports)
        if ports:
            await _ip(f"link set {interface} alias {_PUBLIC}")
            await self._nft(forwarding(interface, ports, pod=address, node=self._node))
            elsewhere = [port for port in ports if port.address not in ("", self._node)]
            if elsewhere and self._on_machine:  # such as 127.0.0.1
                script = forwarding(interface, elsewhere, pod=address, node=self._node)
                await self._nft(script, self._on_machine)
        await _ip(f"link set {interface} alias {_COMPLETE}{_PUBLIC if ports else ''}")

    async def leave(self, address: str) -> None:
        """Remove a pod's network, if any. After a failure, the next `join` retries the removal."""
        interface, namespace = _interface(address), self.namespace(address)
        try:
            if (await _alias(interface)).endswith(_PUBLIC):
                await self._nft(removal(interface))
                if self._on_machine:
                    await self._nft(removal(interface), self._on_machine)
            if (_SETTINGS / interface).exists():
                await _ip(f"link del {interface}")
            if namespace.exists():
                if shutil.which("nft"):
                    await self._nft(removal(f"{interface}-guard"))
                await _ip(f"netns del {namespace.name}")
        except CannotStart as error:
            logger.warning("failed to remove a pod network: %s", error.message)

    async def keep_only(self, pods: str, addresses: Collection[str]) -> None:
        """Remove the leftover networks in the CIDR `pods`, except those of `addresses`."""
        for address in addresses_in(pods):
            if address not in addresses:
                await self.leave(address)

    async def _nft(self, script: str, prefix: Sequence[str] = ()) -> None:
        # nft rereads all tables whenever another nft commits, so many at once starve each other.
        async with self._nft_lock:
            await _run(*prefix, "nft", "--file", "-", script=script)


def addresses_in(pods: str) -> list[str]:
    """Return the IPs in the CIDR `pods` that have a network namespace."""
    found = [file.name.removeprefix(_NAME) for file in NAMESPACES.glob(f"{_NAME}*")]
    return [address for address in found if ip_address(address) in ip_network(pods)]


async def connect_inside(namespace: Path, port: int) -> socket.socket:
    """Connect to a loopback port inside a network namespace.

    Raises:
        OSError: the connection failed.
    """
    sock = await _inside(namespace, _new_socket)
    try:
        await asyncio.get_running_loop().sock_connect(sock, ("127.0.0.1", port))
    except BaseException:
        sock.close()
        raise
    return sock


async def _inside(namespace: Path, do: Callable[[], T]) -> T:
    """Call a function in a thread that has entered a network namespace."""

    def entered() -> T:
        with namespace.open("rb") as file:
            if ctypes.CDLL(None, use_errno=True).setns(file.fileno(), _CLONE_NEWNET):
                number = ctypes.get_errno()
                raise OSError(number, os.strerror(number))
        return do()

    with ThreadPoolExecutor(1) as thread:  # a throwaway thread: it never leaves the namespace
        return await asyncio.wrap_future(thread.submit(entered))


def _free_low_ports() -> None:
    """Let unprivileged users bind ports below 1024 in the pod, as containerd does."""
    _FIRST_PORT.write_text("0")


def _new_socket() -> socket.socket:
    sock = socket.socket()
    sock.setblocking(False)  # noqa: FBT003  # positional-only
    return sock


def _interface(address: str) -> str:
    """Return the name of the host's veth interface, within the limit of 15 characters."""
    return f"pod{int(IPv4Address(address)):08x}"


async def _alias(interface: str) -> str:
    if not (_SETTINGS / interface).exists():
        return ""
    (link,) = json.loads(await _run("ip", "-json", "link", "show", interface, script=""))
    return str(link.get("ifalias", ""))


async def _ip(*commands: str, inside: str = "") -> None:
    where = ["-n", inside] if inside else []
    await _run("ip", *where, "-batch", "-", script="\n".join(commands))


async def _run(*command: str, script: str) -> bytes:
    try:
        process = await asyncio.create_subprocess_exec(
            *command,
            stdin=asyncio.subprocess.PIPE,
            stdout=asyncio.subprocess.PIPE,
            stderr=asyncio.subprocess.PIPE,
        )
    except FileNotFoundError as error:
        raise CannotStart("ContainerCreating", f"no network for the pod: {error}") from error
    stdout, stderr = await process.communicate(script.encode())
    if process.returncode:
        text = f"no network for the pod: {stderr.decode(errors='replace').strip()}"
        raise CannotStart("ContainerCreating", text)
    return stdout
