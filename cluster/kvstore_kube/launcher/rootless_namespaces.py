"""Runs a command in the namespaces of an ordinary user's cluster: `DIRECTORY PORT COMMAND...`.

The first command starts a keeper, which is this module without a command. It holds the namespaces
until the last command has ended, which it learns from their shared lock.

Unless PORT is 0, there is a network namespace, too, which slirp4netns connects to the machine. For
the components, 127.0.0.1 still means the machine, with its store and registries; pods cannot go
there. PORT, the API server's, is forwarded in the other direction.
"""

import fcntl
import json
import os
import re
import socket
import subprocess
import sys
import threading
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path

from kvstore.local.supervision import command_line
from kvstore_kube.kubelet.namespaces import ROOTLESS
from kvstore_kube.launcher.rootless import STATE, UNSHARE, search_path

_MACHINE, _DNS = "10.0.2.2", "10.0.2.3"
"""The addresses at which slirp4netns shows the machine's loopback, and its resolver."""
_NETWORK = """
# `ip netns` writes to /run, whose other entries stay visible.
mkdir -p run sys
mount -n -t tmpfs -o mode=755 run run
mkdir run/.machine run/netns
mount -n --rbind /run run/.machine
for entry in /run/*; do [ -e ".$entry" ] || ln -s ".machine/${entry#/run/}" run; done
mount -n --rbind run /run
# sysfs shows the network of the mounting process.
mount -n -t sysfs sysfs sys
mount -n --rbind /sys/fs/cgroup sys/fs/cgroup
mount -n --rbind sys /sys
[ ! -e /etc/resolv.conf ] || mount -n --bind resolv.conf /etc/resolv.conf
echo 1 > /proc/sys/net/ipv4/ip_forward
echo 1 > /proc/sys/net/ipv4/conf/default/route_localnet
nft -f rules
"""
_RULES = """\
table ip machine {{
  chain inbound {{
    type nat hook prerouting priority -110;
    iifname tap0 tcp dport {port} dnat to 127.0.0.1
  }}
  chain outbound {{
    type nat hook output priority -90;
    ip daddr 127.0.0.1 tcp dport != {port} dnat to {machine}
  }}
  chain source {{
    type nat hook postrouting priority 100;
    oifname tap0 masquerade
  }}
  chain closed {{
    ip daddr {dns} th dport 53 accept
    ct state established accept
    ip daddr 10.0.2.0/24 reject
  }}
  chain pods {{
    type filter hook forward priority 0;
    jump closed
  }}
  chain components {{
    type filter hook output priority 0;
    ct original ip daddr != 127.0.0.1 jump closed
  }}
}}
"""


def _enter(directory: Path, port: int, command: Sequence[str]) -> None:
    state = directory / STATE
    os.environ.update({"PATH": search_path(), ROOTLESS: "1"})
    users = os.open(state, os.O_RDONLY)
    fcntl.flock(users, fcntl.LOCK_SH)
    os.set_inheritable(users, True)  # noqa: FBT003  # positional-only
    with (state / "pid").open("a+") as file:
        fcntl.flock(file, fcntl.LOCK_EX)
        file.seek(0)
        pid = file.read()
        if not pid or f" {state} " not in command_line(int(pid)):
            keeper = subprocess.Popen(
                sys.orig_argv[: -len(command)], stdout=subprocess.PIPE, start_new_session=True
            )
            assert keeper.stdout is not None, "it is piped"
            if not (pid := keeper.stdout.readline().decode().strip()):
                sys.exit("the cluster's namespaces could not be set up")
            file.truncate(0)
            file.write(pid)
    kinds = ("--user", "--mount", *(["--net"] if port else []))
    flags = (f"--target={pid}", *kinds, "--preserve-credentials")
    os.execvp("nsenter", ("nsenter", *flags, *command))  # noqa: S606


def _keep(directory: Path, port: int) -> None:
    """Create the namespaces, print the PID of a process in them, and wait until they are unused."""
    if any(directory.glob("*/pods/*")):
        from kvstore_kube.launcher.leftovers import kill_containers

        kill_containers(directory)  # those of a killed cluster are in namespaces that we lack
    os.chdir(directory / STATE)
    users = os.open(".", os.O_RDONLY)
    if port:
        _write_network_files(port)
    end, _ = os.pipe()  # our children exit when it closes, however we end
    script = f"{_NETWORK if port else ''}echo; read never"
    command = (*UNSHARE, *(["--net"] if port else []), "sh", "-ec", script, str(directory / STATE))
    holder = subprocess.Popen(command, stdin=end, stdout=subprocess.PIPE)
    assert holder.stdout is not None, "it is piped"
    if not holder.stdout.readline():
        sys.exit(1)  # it has said why
    if port:
        arguments = _connect(holder.pid, port, end), holder.pid, port, end
        threading.Thread(target=_reconnect, args=arguments, daemon=True).start()
    print(holder.pid, flush=True)
    fcntl.flock(users, fcntl.LOCK_EX)
    holder.kill()  # before the lock is free, so that the next command finds no holder
    holder.wait()


def _write_network_files(port: int) -> None:
    Path("rules").write_text(_RULES.format(port=port, machine=_MACHINE, dns=_DNS))
    with suppress(FileNotFoundError):  # then there is none to replace
        others = re.sub(r"(?m)^nameserver.*\n?", "", Path("/etc/resolv.conf").read_text())
        Path("resolv.conf").write_text(f"nameserver {_DNS}\n{others}")
        Path("resolv.conf").chmod(0o644)


def _connect(pid: int, port: int, end: int) -> subprocess.Popen[bytes]:
    """Start slirp4netns, and have it forward the API server's port."""
    Path("api").unlink(missing_ok=True)
    ready, theirs = os.pipe()
    flags = ("--configure", "--mtu=65520", "--enable-seccomp", "--api-socket=api")
    command = ("slirp4netns", *flags, f"--ready-fd={theirs}", f"--exit-fd={end}", str(pid), "tap0")
    slirp = subprocess.Popen(command, pass_fds=(theirs, end), stdout=subprocess.DEVNULL)
    os.close(theirs)
    with os.fdopen(ready, "rb") as pipe:
        if not pipe.read(1):
            sys.exit("slirp4netns has failed")
    forward = {"proto": "tcp", "host_addr": "127.0.0.1", "host_port": port, "guest_port": port}
    with socket.socket(socket.AF_UNIX) as api:
        api.connect("api")
        api.sendall(json.dumps({"execute": "add_hostfwd", "arguments": forward}).encode())
        api.shutdown(socket.SHUT_WR)
        if "error" in json.loads(api.recv(4096)):
            sys.exit(f"cannot listen on 127.0.0.1:{port}; if it is in use, change --base-port")
    return slirp


def _reconnect(slirp: subprocess.Popen[bytes], pid: int, port: int, end: int) -> None:
    while slirp.wait():
        slirp = _connect(pid, port, end)


if __name__ == "__main__":
    if sys.argv[3:]:
        _enter(Path(sys.argv[1]), int(sys.argv[2]), sys.argv[3:])
    else:
        _keep(Path(sys.argv[1]), int(sys.argv[2]))
