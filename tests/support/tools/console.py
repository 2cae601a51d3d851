"""Tests the web UI as `kvstore ui` serves it for another cluster, such as a real etcd."""

import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager

from playwright.sync_api import Browser

from kvstore.client import Client
from tests.support.tools.browser import Visit


@contextmanager
def shown_by_kvstore_ui(endpoint: str) -> Iterator[str]:
    """Run `kvstore ui`, and yield its URL."""
    command = [sys.executable, "-m", "kvstore.cli.umbrella", "ui", "--port", "0"]
    with subprocess.Popen(
        [*command, "--endpoints", endpoint], stdout=subprocess.PIPE, text=True
    ) as shown:
        try:
            assert shown.stdout is not None
            yield shown.stdout.readline().split()[1]
        finally:
            shown.terminate()
        assert shown.wait(10) == 0


def visit_by_kvstore_ui(browser: Browser, endpoint: str) -> None:
    """Exercise the web UI: keys, live changes, history, writes and the cluster view."""
    with Client(endpoint) as store, shown_by_kvstore_ui(endpoint) as url:
        session = store.grant(600)
        store.put("app/session", "ann", lease=session)
        then = store.put("app/colour", "blue").header.revision
        context = browser.new_context()
        visit = Visit(context, url)
        visit.row("app/")
        visit.row("colour")
        visit.sees("blue", at=".key pre")
        store.put("app/colour", "green")
        visit.sees("green", at=".key pre")
        visit.page.get_by_role("button", name="History").click()
        visit.sees("2 changes in the history")
        store.delete("app/colour")
        visit.sees("3 changes in the history")
        store.revoke(session.lease_id)
        store.election("app/leader", ttl=600).campaign("node1")
        visit.page.goto(f"{url}#/keys/app%2F?at={then}&show=changes")
        visit.sees("Keys: 2 deleted, 1 new.")
        visit.page.get_by_role("button", name="Restore revision").click()
        visit.sees("It leaves 2 leased keys alone")
        visit.page.get_by_role("button", name="Apply").click()
        visit.sees("Restored these keys")
        found = store.get("app/colour")
        assert found is not None
        assert found.value == b"blue"
        assert store.get("app/session") is None
        visit.page.get_by_role("link", name="Cluster", exact=True).click()
        visit.sees("leader", at="table")
        visit.sees("up to date", at="table")
        visit.sees("node1", at="table")
        assert visit.errors == []
        assert visit.hosts == {url.split("/")[2]}
        context.close()
