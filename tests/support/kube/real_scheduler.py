"""Runs a real kube-scheduler on a series of cluster states."""

import contextlib
import re
import subprocess
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from kvstore_kube.informer.resources import PODS
from kvstore_kube.kube_api.defaults import defaulted
from tests.support.controllers.quiet_api import QuietApi, quiet_api
from tests.support.controllers.scheduling_states import NAMESPACES, SERVICE, State

WAIT_S = 60.0
_NODES, _PODS = "/api/v1/nodes", "/api/v1/pods"
_SCORED = re.compile(
    r'"Plugin scored node for pod" pod="[^"]*" plugin="(\w+)" node="(\S+)" score=(-?\d+)'
)
_VERBOSITY = "--vmodule=schedule_one=10,eventhandlers=4"


class RealScheduler:
    """Gets the scheduler's decision for a state; node scores are read from its log."""

    def __init__(self, api: QuietApi, log_file: Path) -> None:
        self._api = api
        self._log_file = log_file
        self._read = 0

    def decide(self, state: State) -> dict[str, Any]:
        """Return the decision for the pending pod.

        `scores` has the scores by node and plugin if there was a choice, and `node` the only
        feasible node otherwise. If there is none, `message` says why, and `nominated` is the node
        on which pods are preempted, if any.
        """
        for node in state.nodes:
            self._api.put(_NODES, node)
        for pod in state.placed:
            self._api.put(_PODS, defaulted(PODS.gvk, pod))
        self._wait_for("Add event for node", len(state.nodes))
        self._wait_for("Add event for scheduled pod", len(state.placed))
        waiting = defaulted(PODS.gvk, state.pod)
        self._api.put(_PODS, waiting)
        name = ""
        while name != state.pod["metadata"]["name"]:  # skips decisions about deleted pods
            name, kind, said = self._api.said.get(timeout=WAIT_S)
        if kind == "binding":
            node_name = said["target"]["name"]
            bound = {**waiting["spec"], "nodeName": node_name}
            self._api.put(_PODS, {**waiting, "spec": bound})
            self._wait_for("Add event for scheduled pod", len(state.placed) + 1)
            found = self._scores() or {"node": node_name}
        else:
            status = said["status"]
            found = {"message": status["conditions"][0]["message"]}
            if "nominatedNodeName" in status:
                found["nominated"] = status["nominatedNodeName"]
            self._api.remove(
                _PODS, waiting
            )  # first, or it would take the capacity that others free
            self._wait_for("Delete event for unscheduled pod", 1)
        self._api.remove_all(_PODS)
        self._api.remove_all(_NODES)
        self._wait_for("Delete event for scheduled pod", len(state.placed) + (kind == "binding"))
        self._wait_for("Delete event for node", len(state.nodes))
        self._read = self._log_file.stat().st_size
        return found

    def _scores(self) -> dict[str, Any]:
        scores: dict[str, dict[str, int]] = {}
        for plugin, node, score in _SCORED.findall(self._log()):
            scores.setdefault(node, {})[plugin] = int(score)
        return {"scores": scores} if scores else {}

    def _wait_for(self, text: str, count: int) -> None:
        """Wait until the scheduler has logged `count` changes of this state."""
        deadline = time.monotonic() + WAIT_S
        while self._log().count(f'"{text}"') < count:
            assert time.monotonic() < deadline, f"waited {WAIT_S:.0f} s for {count} x {text}"
            time.sleep(0.002)

    def _log(self) -> str:
        with self._log_file.open("rb") as log:
            log.seek(self._read)
            return log.read().decode()


@contextlib.contextmanager
def real_scheduler(program: Path, directory: Path) -> Iterator[RealScheduler]:
    """Run the scheduler in a cluster without nodes."""
    with quiet_api() as (api, url):
        for name, labels in NAMESPACES.items():
            metadata = {"name": name, "labels": labels}
            namespace = {"apiVersion": "v1", "kind": "Namespace", "metadata": metadata}
            api.put("/api/v1/namespaces", namespace)
        place = {"name": "web", "namespace": "default"}
        spec = {"selector": SERVICE}
        service = {"apiVersion": "v1", "kind": "Service", "metadata": place, "spec": spec}
        api.put("/api/v1/services", service)
        log_file = directory / "scheduler.log"
        command = [
            str(program),
            f"--master={url}",
            "--kube-api-content-type=application/json",
            "--authentication-kubeconfig=",
            "--authorization-kubeconfig=",
            "--bind-address=127.0.0.1",
            "--secure-port=0",
            "--leader-elect=false",
            _VERBOSITY,
        ]
        with log_file.open("wb") as log:
            process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        try:
            yield RealScheduler(api, log_file)
        finally:
            process.terminate()
            process.wait(timeout=30)
