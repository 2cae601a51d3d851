"""`etcdctl` for etcd's suites: hands its command line to `control_server.py`, and ends as told.

Arguments: the server's socket, then those of kvstorectl. Loads next to nothing, because the suites
start thousands of these, some against the clock. Run it with `python -ISs`.
"""

import os
import signal
import socket
import sys


def main() -> None:
    """Pass on the command line, the standard streams and every signal; exit with the code."""
    place, *arguments = sys.argv[1:]
    server = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
    server.connect(place)
    network = os.open("/proc/self/ns/net", os.O_RDONLY)
    directory = os.getcwd()  # noqa: PTH109 - pathlib takes longer to load than all else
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
    # It was killed: so is this one.
    last = received[-1] if received else signal.SIGTERM
    signal.signal(last, signal.SIG_DFL)
    os.kill(os.getpid(), last)


main()
