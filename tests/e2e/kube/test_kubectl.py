"""The real kubectl prints the same with our server as with a real kube-apiserver."""

import difflib
import json
import subprocess
from pathlib import Path

import pytest

from tests.support.kube.kubectl import kubectl_program
from tests.support.kube.kubectl_story import NAMES, STORIES, VERSION, run_story, steps
from tests.support.programs import missing

pytestmark = [pytest.mark.slow, pytest.mark.timeout(900)]

_MEANING = "OpenAPI says which texts a field may hold, but not what each means"
DIFFERENCES = {
    "create -f ../../../conformance/kube_answers/objects.yaml": (
        "warns of a projected path that overlaps with itself there"
    ),
    "explain pod.spec.containers.ports.protocol": _MEANING,
    "explain deployment.spec.strategy --output=plaintext-openapiv2": _MEANING,
}


@pytest.fixture(scope="module")
def program() -> str:
    """A kubectl of the recorded version; other versions print different output."""
    found = kubectl_program()
    if found is None:
        missing("no kubectl on PATH; KVSTORE_KUBECTL may name one")
    result = subprocess.run(
        [found, "version", "--client", "-o", "json"], capture_output=True, text=True, check=True
    )
    version = json.loads(result.stdout)["clientVersion"]["gitVersion"]
    if not version.startswith(VERSION):
        missing(f"kubectl is {version}, the stories are of {VERSION}")
    return found


@pytest.mark.parametrize("name", NAMES)
def test_kubectl_prints_what_it_does_with_a_real_server(
    new_kube: str, program: str, tmp_path: Path, name: str
) -> None:
    now, _ = run_story(name, program, new_kube, tmp_path)
    pairs = zip(steps((STORIES / f"{name}.txt").read_text()), steps(now), strict=True)
    differing = {
        command: _difference(then, now) for (command, then), (_, now) in pairs if then != now
    }
    known = DIFFERENCES.keys() & dict(steps(now)).keys()
    assert differing.keys() == known, "\n".join(
        f"kubectl {command}\n{text}" for command, text in differing.items()
    )


def _difference(then: str, now: str) -> str:
    lines = difflib.unified_diff(then.splitlines(), now.splitlines(), "a real one", "ours", n=1)
    return "\n".join(line.rstrip("\n") for line in lines)
