"""An API server exits on a signal, whatever the state of the store."""

import signal
import socket
import subprocess
import sys

import pytest


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM])
def test_the_server_can_be_stopped_while_the_store_is_unresponsive(number: signal.Signals) -> None:
    with socket.create_server(("127.0.0.1", 0)) as store:
        endpoint = f"127.0.0.1:{store.getsockname()[1]}"
        command = [sys.executable, "-m", "kvstore_kube.cli.apiserver"]
        with subprocess.Popen(
            [*command, f"--endpoints={endpoint}", "--port=0", "--insecure"]
        ) as api:
            try:
                store.accept()[0].close()  # the server has started connecting to the store
                api.send_signal(number)
                assert api.wait(30) == 0
            finally:
                api.kill()
