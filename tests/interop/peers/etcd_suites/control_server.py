"""A fork server for kvstorectl, which pays the import time only once.

Each command runs in its own process, with the arguments, environment, directory, standard streams,
network namespace and priority of the `control_client.py` that requested it. It receives that
client's signals, and does not outlive it.

The argument is the socket to listen on. The server exits when its standard input is closed.
"""

import contextlib
import ctypes
import os
import selectors
import signal
import socket
import sys
import threading
import traceback
from pathlib import Path

import click

import kvstore.client.socket_channel
import kvstore.client.sync_client  # noqa: F401  # preloads the slow imports
from kvstore.ctl.commands import root, run

_NETWORK = 0x40000000
"""CLONE_NEWNET."""


def main() -> None:
    """Fork for each client."""
    for name in root.list_commands(click.Context(root)):
        root.get_command(click.Context(root), name)  # imports the command
    signal.signal(signal.SIGCHLD, signal.SIG_IGN)  # reaps children automatically
    with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM) as listening:
        listening.bind(sys.argv[1])
        listening.listen(100)
        with selectors.DefaultSelector() as waiting:
            waiting.register(listening, selectors.EVENT_READ)
            waiting.register(sys.stdin, selectors.EVENT_READ)
            while all(key.fileobj is listening for key, _ in waiting.select()):
                client, _ = listening.accept()
                if os.fork() == 0:
                    listening.close()
                    _run_command(client)
                client.close()


def _run_command(client: socket.socket) -> None:
    """Run a client's command in the forked child."""
    code = 1
    try:
        size, streams, _, _ = socket.recv_fds(client, 8, 4)
        *streams, network = streams
        request = client.recv(int.from_bytes(size), socket.MSG_WAITALL)
        directory, priority, count, *words = map(os.fsdecode, request.split(b"\0"))
        os.setpriority(os.PRIO_PROCESS, 0, int(priority))
        sys.argv[1:], environment = words[: int(count)], words[int(count) :]
        os.chdir(directory)
        os.environ.clear()
        for variable in environment:
            name, _, value = variable.partition("=")
            os.environ[name] = value
        if not os.path.samestat(os.fstat(network), Path("/proc/self/ns/net").stat()):
            _enter(network)
        for number, stream in enumerate(streams):
            os.dup2(stream, number)
            os.close(stream)
        signal.signal(signal.SIGCHLD, signal.SIG_DFL)
        signal.signal(signal.SIGINT, signal.SIG_DFL)
        threading.Thread(target=_relay_signals, args=(client,), daemon=True).start()
        code = run(sys.argv[1:])
        with contextlib.suppress(BrokenPipeError):
            sys.stdout.flush()
            sys.stderr.flush()
    except Exception:  # report it as an uncaught exception in a separate process would be
        traceback.print_exc()
    finally:
        client.send(bytes([code]))
        os._exit(code)


def _enter(network: int) -> None:
    """Join a network namespace; `os.setns` needs Python 3.12."""
    if ctypes.CDLL(None, use_errno=True).setns(network, _NETWORK):
        raise OSError(ctypes.get_errno(), "cannot enter the network of the test")


def _relay_signals(client: socket.socket) -> None:
    """Raise the signals that the client forwards, and exit when it does."""
    while number := client.recv(1):
        os.kill(os.getpid(), number[0])
    os.kill(os.getpid(), signal.SIGKILL)


if __name__ == "__main__":
    main()
