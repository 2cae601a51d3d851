"""examples/webapp, in the simulation and under real servers. `make webapp` is the long version."""

import json
import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from kvstore.client import Event, KeyValue
from tests.e2e.embed import deployment
from tests.e2e.embed.webapp import EXAMPLE, TIMEOUT_S

LATE_WRITE = "0 delay_request@2.8/4"


def simulate(directory: Path, *, fence: str = "[term.held]", **variables: str) -> str:
    """Run the example's test derandomized, in a copy; return pytest's output."""
    for file in (EXAMPLE / "test_billing.py", EXAMPLE.parent / "pytest.ini"):
        shutil.copy(file, directory)
    code = (EXAMPLE / "billing.py").read_text()
    (directory / "billing.py").write_text(code.replace("[term.held]", fence))
    own = ("PYTEST_", "KVSTORE_REPLAY", "KVSTORE_SEEDS", "KVSTORE_SEARCH")
    inherited = {name: value for name, value in os.environ.items() if not name.startswith(own)}
    return subprocess.run(
        [sys.executable, "-m", "pytest", "--color=no", "--hypothesis-profile=ci"],
        cwd=directory,
        env=inherited | {"TMPDIR": str(directory)} | variables,
        stdout=subprocess.PIPE,
        text=True,
        timeout=TIMEOUT_S,
        check=False,
    ).stdout


@pytest.mark.slow
def test_the_scheduler_passes_its_simulation(tmp_path):
    output = simulate(tmp_path, KVSTORE_SEEDS="4")
    assert "= 2 passed in" in output, output


@pytest.mark.slow
def test_without_the_fence_a_former_leader_writes_an_invoice(tmp_path):
    output = simulate(tmp_path, fence="[]", KVSTORE_REPLAY=LATE_WRITE)
    assert "= 2 failed in" in output, output
    assert "== [1, 2, 3]" in output


@pytest.mark.slow
@pytest.mark.parametrize(
    ("server", "step"), [("gevent-preload", "wipe_disk"), ("uvicorn", "reconfigure")]
)
def test_three_replicas_bill_each_acknowledged_order_once(tmp_path, server, step):
    deployment.run(tmp_path, server, [step], workers=1, seed=0)


def put(key: str, revision: int, value: object = "") -> Event:
    stored = json.dumps(value).encode()
    kv = KeyValue(
        key=key.encode(),
        value=stored,
        create_revision=revision,
        mod_revision=revision,
        version=1,
        lease=0,
    )
    return Event(is_delete=False, kv=kv, previous=None)


@pytest.mark.parametrize(
    ("number", "invoice", "complaint"),
    [
        (2, {"order": "milk", "term": 3}, "during term 2"),
        (1, {"order": "milk", "term": 2}, "is invoice 2"),
        (2, {"order": "tea", "term": 2}, "billed twice"),
    ],
)
def test_the_check_refuses_a_wrong_invoice(number, invoice, complaint):
    history = [
        put("elections/billing/a", 2),
        put("elections/billing/b", 3),
        put("invoices/00000001", 4, {"order": "tea", "term": 2}),
    ]
    assert deployment.billed_items(history) == (["tea"], 1)
    with pytest.raises(AssertionError, match=complaint):
        deployment.billed_items([*history, put(f"invoices/{number:08}", 5, invoice)])
