"""`kvstored` for a supervisor that holds a pipe to its input: it stops when that pipe closes."""

import os
import signal
import threading

from kvstore.cli.server import main


def _stop_at_end_of_input() -> None:
    while os.read(0, 1024):
        pass
    os.kill(os.getpid(), signal.SIGTERM)


if __name__ == "__main__":
    threading.Thread(target=_stop_at_end_of_input, name="lifeline", daemon=True).start()
    main()
