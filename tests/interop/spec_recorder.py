"""Runs Kubernetes' conformance specs against a real kube-apiserver, and records the traffic."""

import http.client
import json
import re
import subprocess
from collections.abc import Iterator, Mapping
from contextlib import closing
from http import HTTPStatus
from pathlib import Path
from typing import Any

from kvstore_kube.apiserver.registry.rules import shape_of
from kvstore_kube.apiserver.request.bodies import parse
from kvstore_kube.kube_api import protobuf
from kvstore_kube.kube_api.resource import Kind
from tests.support.kube.real_apiserver import TOKEN
from tests.support.kube.recording import Proxy, connection_to, serving
from tests.support.kube.specs import Replay, Specs, Step, value_of

NAMES = Path(__file__).with_name("kube_specs.txt")
SECONDS_MAX = 20.0
"""Specs that take longer are waiting for a component that is not running."""
_MARK = "[Conformance]"
_KEPT = ("Accept", "Content-Type", "Authorization")
_USUAL = ("application/json", "application/json, */*", f"Bearer {TOKEN}")
_WATCH = re.compile(r"[?&]watch=(true|1)\b|/watch/")
_UNLIKE = re.compile(r"GET /(version|openapi/.*)$")
"""Responses that differ between any two servers."""
_DISCOVERY = re.compile(r"GET /apis?$")
"""Large responses that many specs read; they are kept only for the specs that test them."""
_TOKENS = re.compile(r"eyJ[\w-]+\.[\w-]+\.[\w-]+")


class SpecRecorder(Proxy):
    """A recording proxy that attributes requests to specs by their `User-Agent`."""

    def __init__(self, target: str) -> None:
        super().__init__(target)
        self.specs: Specs = {}

    def passed(self, headers: dict[str, str], body: bytes) -> tuple[dict[str, str], bytes]:
        """Force JSON, since resource versions cannot be replaced in protobuf."""
        accepted = headers.get("Accept", "").split(",")
        headers["Accept"] = ",".join(
            media for media in accepted if protobuf.MEDIA_TYPE not in media
        )
        if headers.get("Content-Type") == protobuf.MEDIA_TYPE:
            headers["Content-Type"] = "application/json"
            body = _as_json(body)
        return {"Authorization": f"Bearer {TOKEN}"} | headers, body

    def record(
        self, handler: Any, body: bytes, response: http.client.HTTPResponse, answered: bytes
    ) -> None:
        """Record a step."""
        headers, body = self.passed(dict(handler.headers.items()), body)
        spec = headers.get("User-Agent", "").partition(" -- ")[2]
        name = spec.partition(_MARK)[0].strip()
        step: Step = {
            "do": f"{handler.command} {handler.path}",
            "code": response.status,
            "answer": value_of(answered.decode()),
        }
        if not name or _WATCH.search(step["do"]) or _UNLIKE.match(step["do"]):
            return
        if _DISCOVERY.match(step["do"]) and "iscovery" not in name:
            return
        if kept := dict(_kept(headers)):
            step["headers"] = kept
        if body:
            step["body"] = body.decode()
        if warnings := response.headers.get_all("Warning"):
            step["warnings"] = warnings
        steps = self.specs.setdefault(name, [])
        _drop_trial(steps, step)
        steps.append(step)
        if step["do"] == "POST /api/v1/namespaces" and response.status == HTTPStatus.CREATED:
            with closing(connection_to(self.target)) as connection:
                Replay(connection, TOKEN).make_account(step["answer"]["metadata"]["name"])


def _as_json(body: bytes) -> bytes:
    envelope = protobuf.opened(body)
    group, _, version = envelope.api_version.rpartition("/")
    kind = Kind(group, version, envelope.kind)
    value, _ = shape_of(kind)(parse(body, protobuf.MEDIA_TYPE, kind).value)
    return json.dumps(value).encode()


def _kept(headers: Mapping[str, str]) -> Iterator[tuple[str, str]]:
    for name, value in headers.items():
        if (name in _KEPT or name.startswith("Impersonate-")) and value not in _USUAL:
            yield name, value


def _drop_trial(steps: list[Step], step: Step) -> None:
    """Drop a spec's polling attempts, and keep only the last."""
    methods = [recent["do"].partition(" ")[0] for recent in [*steps[-2:], step]]
    if methods[-2:] == ["GET", "GET"] and _request_of(steps, 1) == _request_of([step], 1):
        del steps[-1:]
    elif methods == ["POST", "DELETE", "POST"] and _request_of(steps, 2) == _request_of([step], 1):
        del steps[-2:]


def _request_of(steps: list[Step], ago: int) -> tuple[Any, ...]:
    """Return the request of a recent step."""
    return tuple((last["do"], last.get("body"), last.get("headers")) for last in steps[-ago:][:1])


def record(program: Path, address: str, directory: Path) -> Specs:
    """Run the specs in `NAMES` against `address`; return those that passed in time."""
    recorder = SpecRecorder(address)
    config, report = directory / "kubeconfig", directory / "report.json"
    with serving(recorder) as url:
        config.write_text(json.dumps(_config(url)))
        command = [
            str(program),
            f"--kubeconfig={config}",
            f"--ginkgo.json-report={report}",
            f"--ginkgo.focus=({'|'.join(NAMES.read_text().splitlines())}).*\\[Conformance\\]",
            "--ginkgo.timeout=15m",
            "--ginkgo.v",
            "--ginkgo.no-color",
            "--ginkgo.seed=1",
            "--provider=skeleton",
            "--num-nodes=2",
            "--allowed-not-ready-nodes=-1",
            "--disable-log-dump",
            "--dump-logs-on-failure=false",
            "--e2e-verify-service-account=false",
            "--delete-namespace=false",
            "--kube-api-content-type=application/json",
        ]
        with (directory / "specs.log").open("wb") as log:
            subprocess.run(command, stdout=log, stderr=log, check=False)
    passed = set(_passed(json.loads(report.read_text())))
    return _without_tokens({name: spec for name, spec in recorder.specs.items() if name in passed})


def _config(url: str) -> dict[str, Any]:
    return {
        "apiVersion": "v1",
        "kind": "Config",
        "clusters": [{"name": "a", "cluster": {"server": url}}],
        "users": [{"name": "a", "user": {"token": TOKEN}}],
        "contexts": [{"name": "a", "context": {"cluster": "a", "user": "a"}}],
        "current-context": "a",
    }


def _passed(suites: list[dict[str, Any]]) -> Iterator[str]:
    for spec in suites[0]["SpecReports"]:
        seconds = spec["RunTime"] / 1e9
        name = " ".join([*(spec["ContainerHierarchyTexts"] or ()), spec["LeafNodeText"]])
        if spec["State"] == "passed" and seconds < SECONDS_MAX:
            yield name.partition(_MARK)[0].strip()
        elif spec["State"] != "skipped":
            print(f"left out: {name}: {spec['State']} after {seconds:.0f} s")


def _without_tokens(specs: Specs) -> Specs:
    """Replace each token with a short name: tokens are long, and are never verified again."""
    text = json.dumps(specs)
    for at, token in enumerate(dict.fromkeys(_TOKENS.findall(text))):
        text = text.replace(token, f"recorded-token-{at}")
    named: Specs = json.loads(text)
    return named
