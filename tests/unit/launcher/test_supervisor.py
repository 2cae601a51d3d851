"""What the supervisor of the nodes does with the processes that a killed one has listed."""

import json
import signal
import subprocess
from contextlib import ExitStack

from kvstore.local.supervision import LIST_FILE
from kvstore_kube.launcher.supervisor import Supervisor


def test_a_listed_pid_is_killed_only_if_it_is_still_a_component(tmp_path):
    flags = {
        "component": f"--kubeconfig={tmp_path}/scheduler.kubeconfig",
        "kubectl": f"--kubeconfig={tmp_path}/kubeconfig",
        "apiserver": f"--tls-cert-file={tmp_path}/apiserver.crt",
    }
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
    with ExitStack() as stack:
        started = {
            name: stack.enter_context(subprocess.Popen(["sh", "-c", "echo; read x", flag], **pipes))
            for name, flag in flags.items()
        }
        for process in started.values():
            process.stdout.readline()
        listed = {name: [process.pid, 0] for name, process in started.items()}
        (tmp_path / LIST_FILE).write_text(json.dumps(listed))
        Supervisor([], tmp_path).kill_orphans()
    killed = [name for name, process in started.items() if process.returncode == -signal.SIGKILL]
    assert killed == ["component"]
