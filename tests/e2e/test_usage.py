"""What fills the quota, as `du`, `doctor` and the web UI tell it, with authentication on."""

import json
import os
import re
import subprocess
import sys

import pytest

from kvstore.base.errors import SpaceExceeded
from kvstore.client import Client
from tests.support.clusters.process import KVSTORED, ClusterProcess
from tests.support.tools import browser as browsers

pytestmark = pytest.mark.slow

KEY, SHOWN = "jobs/<b>\x1b[31mstate", r"jobs/<b>\x1b[31mstate"


@pytest.fixture(scope="module")
def endpoint():
    """A member whose quota is filled by the history of one key."""
    flags = ["--enable-ui", "--bcrypt-cost=4", "--quota-backend-bytes=4000000"]
    with ClusterProcess(KVSTORED, flags=flags) as cluster:
        (endpoint,) = cluster.endpoints
        with Client(endpoint) as client:
            client.grant(3600)
            for number in range(30):
                client.put(f"config/{number}", "x" * 10_000)
            with pytest.raises(SpaceExceeded):  # noqa: PT012
                for _ in range(100):
                    client.put(KEY, "x" * 100_000)
            for name in ("root", "reader"):
                client.user_add(name, "password")
                client.role_add(name)
                client.user_grant_role(name, name)
            client.auth_enable()
        yield endpoint


def run(endpoint, *arguments, module="control", user="root"):
    command = [sys.executable, "-m", f"kvstore.cli.{module}", *arguments]
    command += ["--endpoints", endpoint, "--user", f"{user}:password"]
    return subprocess.run(command, capture_output=True, text=True, timeout=60, check=False)


def test_du_names_the_key_whose_history_fills_the_quota(endpoint):
    shown = run(endpoint, "du", "--limit", "3")
    names = [line.split("  ")[-1] for line in shown.stdout.splitlines()]
    assert names == ["NAME", "*", SHOWN, "config/*", "config/10", "(all others)"]
    assert "of its quota of 4.0 MB" in shown.stderr
    assert re.search(r"keys and history: 3\.\d MB; leases \(1\): [\d.]+ kB; users", shown.stderr)
    assert len(run(endpoint, "du").stdout.splitlines()) == 4, "small keys are left out"
    whole, key = map(json.loads, run(endpoint, "du", "jobs/", "-w", "json").stdout.splitlines())
    assert (whole["kind"], key["kind"], key["keys"]) == ("prefix", "key", 1)
    assert key["current_bytes"] // 1000 == 100
    assert key["history_bytes"] // key["history_versions"] // 1000 == 100


def test_du_explains_a_star_that_was_pasted_from_its_output(endpoint):
    assert "leave out the *" in run(endpoint, "du", "config/*").stderr


def test_du_requires_the_root_role(endpoint):
    refused = run(endpoint, "du", user="reader")
    assert (refused.returncode, refused.stdout) == (1, "")
    assert "permission denied" in refused.stderr


def test_doctor_names_the_largest(endpoint):
    assert f"the largest: {SHOWN} takes 3." in run(endpoint, "doctor", module="umbrella").stdout


@browsers.needs_chromium
def test_the_web_ui_draws_the_shares(endpoint):
    with browsers.browser(is_root=os.geteuid() == 0) as browser:
        visit = browsers.Visit(browser.new_context(), f"http://{endpoint}/ui/#/space")
        page = visit.page
        page.get_by_label("Name").fill("root")
        page.get_by_label("Password").fill("password")
        page.keyboard.press("Enter")
        visit.sees(SHOWN, at="[aria-label=Space] tbody tr:nth-child(2)")
        bar = page.locator("[aria-label=Space] tbody tr:nth-child(2) .space-bar")
        assert bar.locator(".history").bounding_box()["width"] > 0.8 * bar.bounding_box()["width"]
        page.get_by_role("button", name="config/").click()
        visit.sees("config/…", at="[aria-label=Space] tbody tr:nth-child(1)")
        visit.sees("config/29", at="[aria-label=Space]")
