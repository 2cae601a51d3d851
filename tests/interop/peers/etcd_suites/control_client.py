"""`etcdctl` for etcd's suites: forwards its command line to `control_server.py`.

The arguments are the server's socket, then those of kvstorectl. It imports almost nothing, because
the suites start it thousands of times, sometimes under a timeout. Run it with `python -ISs`.
"""

import os
import signal
import socket
import sys


def main() -> None:
    """Forward the command line, standard streams and signals, and exit with the command's code."""
    place, *arguments = sys.argv[1:]
    server = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
    server.connect(place)
    network = os.open("/proc/self/ns/net", os.O_RDONLY)
    directory = os.getcwd()  # noqa: PTH109  # importing pathlib would dominate the startup time
    priority = os.getpriority(os.PRIO_PROCESS, 0)
    words = [directory, str(priority), str(len(arguments)), *arguments]
    words += [f"{name}={value}" for name, value in os.environ.items()]
    request = b"\0".join(map(os.fsencode, words))
    socket.send_fds(server, [len(request).to_bytes(8)], [0, 1, 2, network])
    server.sendall(request)
    received: list[int] = []

    def forward(number: int, _: object) -> None:
        received.append(number)
        server.send(bytes([number]))

    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, forward)
    try:
        if code := server.recv(1):
            os._exit(code[0])
    except ConnectionResetError:
        pass
    # The command was killed by a signal, so exit by the same signal.
    last = received[-1] if received else signal.SIGTERM
    signal.signal(last, signal.SIG_DFL)
    os.kill(os.getpid(), last)


main()
