"""Stories: transcripts of kubectl commands with their expected output.

    # A comment.
    $ kubectl create configmap made
    > configmap/made created
    $ kubectl create configmap made
    ! error: failed to create configmap: configmaps "made" already exists
    = 1

`>` is stdout, `!` is stderr, and `=` is a nonzero exit code. Commands run in the stories'
directory, as an administrator, in a namespace named after the story. Values that differ from run to
run are masked.
"""

import json
import re
import shlex
import subprocess
from collections.abc import Iterator
from contextlib import closing
from http import HTTPStatus
from pathlib import Path

import yaml

from tests.support.kube.kubectl import Kubectl
from tests.support.kube.real_apiserver import TOKEN
from tests.support.kube.recording import Recorded, connection_to, recording

STORIES = Path(__file__).parents[2] / "e2e" / "kube" / "stories"
VERSION = "v1.33."
"""The version of the kubectl and kube-apiserver that the stories were recorded with."""
NAMES = sorted(path.stem for path in STORIES.glob("*.txt"))
_EDITOR = {"KUBE_EDITOR": "sed -i s/one/two/"}
_TIMEOUT_S = 120
_PROMPT = "$ kubectl "
_OUTPUT_MARKS = (">", "!", "=")
_MASKS = (
    (r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d+)?Z", "TIME"),
    (r"(?<=Version: v1\.33\.)\d+(\+\w+)?$", "x"),
    (r"^([IW])\d{4} [\d:.]+ +\d+ ", r"\1 "),
    (r"\w{3}, \d\d \w{3} \d{4} \d\d:\d\d:\d\d [+-]\d{4}", "DATE"),
    (r"\d{4}-\d\d-\d\d \d\d:\d\d:\d\d(\.\d+)? [+-]\d{4}", "DATE"),
    (r"\b[0-9a-f]{8}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{12}\b", "UID"),
    (r'((?i:resource ?version)"?: *)"?\d+"?', r"\1VERSION"),
    (r"(?<= )(\d+m)?\d+s(?=$| )", "AGE"),
    (r"\b(10|127)\.\d+\.\d+\.\d+(:\d+)?\b", "ADDRESS"),
    (r"(NodePort: .* |nodePort: |:)3\d{4}\b", r"\1PORT"),
    (r"(kube-api-access|node-debugger-\w+)-\w{5}\b", r"\1-xxxxx"),
    (r"/tmp/[\w./-]+", "FILE"),
    (r"(?<=\S) {2,}", "  "),
    (r"-{5,}", "-----"),
)
"""Column widths are masked last, since they depend on the other masked values."""


def recording_of(name: str) -> Path:
    """Return the path of a story's recorded requests and responses."""
    return STORIES / "recorded" / f"{name}.jsonl.gz"


def run_story(name: str, program: str, address: str, directory: Path) -> tuple[str, list[Recorded]]:
    """Run a story against the server at `address`; return the transcript and the requests.

    `directory` holds kubectl's configuration and cache.
    """
    prepare(address, name)
    lines: list[str] = []
    with recording(address) as (url, proxy):
        kubectl = Kubectl(program, _config(url, directory, name), environment=_EDITOR)
        for line in (STORIES / f"{name}.txt").read_text().splitlines():
            if not line.startswith(_OUTPUT_MARKS):
                lines.append(line)
            if line.startswith(_PROMPT):
                proxy.command = line.removeprefix(_PROMPT)
                lines += _output(kubectl, shlex.split(proxy.command))
        return "\n".join([*lines, ""]), proxy.recorded


def steps(story: str) -> list[tuple[str, str]]:
    """Return the commands of a story, each with its output and any comments that follow."""
    parts = (part.partition("\n") for part in story.split(_PROMPT)[1:])
    return [(command, output) for command, _, output in parts]


def prepare(address: str, namespace: str) -> None:
    """Create a namespace and its default service account, as a controller would."""
    accounts = f"/api/v1/namespaces/{namespace}/serviceaccounts"
    with closing(connection_to(address)) as connection:
        for path, name in (("/api/v1/namespaces", namespace), (accounts, "default")):
            body = json.dumps({"metadata": {"name": name}})
            headers = {"Content-Type": "application/json", "Authorization": f"Bearer {TOKEN}"}
            connection.request("POST", path, body, headers)
            response = connection.getresponse()
            payload = response.read()
            assert response.status in {HTTPStatus.CREATED, HTTPStatus.CONFLICT}, payload


def _config(url: str, directory: Path, namespace: str) -> Path:
    path = directory / "kubeconfig"
    context = {"cluster": "c", "user": "u", "namespace": namespace}
    document = {
        "apiVersion": "v1",
        "kind": "Config",
        "clusters": [{"name": "c", "cluster": {"server": url}}],
        "users": [{"name": "u", "user": {}}],
        "contexts": [{"name": "c", "context": context}],
        "current-context": "c",
    }
    path.write_text(yaml.safe_dump(document))
    return path


def _output(kubectl: Kubectl, arguments: list[str]) -> Iterator[str]:
    argv, environment = kubectl.command(*arguments)
    done = subprocess.run(
        argv,
        cwd=STORIES,
        env=environment,
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        timeout=_TIMEOUT_S,
        check=False,
    )
    for mark, text in zip(_OUTPUT_MARKS, (done.stdout, done.stderr), strict=False):
        yield from (f"{mark} {line}".rstrip() for line in _masked(text).splitlines())
    if done.returncode:
        yield f"= {done.returncode}"


def _masked(text: str) -> str:
    for pattern, shown in _MASKS:
        text = re.sub(pattern, shown, text, flags=re.MULTILINE)
    return text
