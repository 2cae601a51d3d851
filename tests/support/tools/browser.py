"""Drives the Chromium on PATH with Playwright."""

from collections.abc import Iterator
from contextlib import contextmanager

import pytest
from playwright.sync_api import Browser, BrowserContext, Request, sync_playwright

from tests.support.interfaces import lock_interfaces
from tests.support.programs import chromium

PROGRAM = chromium()
needs_chromium = pytest.mark.needs(PROGRAM or "chromium")
_FLAGS = [
    "--disable-gpu",
    "--disable-quic",
    "--no-first-run",
    "--disable-background-networking",  # otherwise it resolves Google's hosts
    "--disable-component-update",
    "--disable-sync",
]


@contextmanager
def browser(*, is_root: bool) -> Iterator[Browser]:
    """Yield a browser with an empty profile."""
    flags = [*_FLAGS, "--no-sandbox"] if is_root else _FLAGS
    with lock_interfaces(to_change=False), sync_playwright() as playwright:
        running = playwright.chromium.launch(executable_path=PROGRAM, headless=True, args=flags)
        try:
            yield running
        finally:
            running.close()


class Visit:
    """A browser window that records its errors and its requests."""

    def __init__(self, context: BrowserContext, url: str) -> None:
        self.url = url
        self.page = context.new_page()
        self.page.set_default_timeout(60_000)
        self.errors: list[str] = []
        self.requests: list[str] = []
        self.page.on("pageerror", lambda error: self.errors.append(str(error)))
        self.page.on("dialog", lambda dialog: self.errors.append(f"a dialog: {dialog.message}"))
        self.page.on("request", lambda request: self.requests.append(request.url))
        self.page.on("requestfailed", self._record_failure)
        self.page.goto(url)
        assert self.errors == []

    def _record_failure(self, request: Request) -> None:
        # Without one of its modules the page stays blank, and a test would only time out.
        if request.resource_type == "script":
            self.errors.append(f"{request.url}: {request.failure}")

    @property
    def hosts(self) -> set[str]:
        """The hosts that the window sent requests to."""
        return {url.split("/")[2] for url in self.requests if not url.startswith("blob:")}

    def set_visible(self, is_it: bool) -> None:
        """Simulate the window being visible or hidden."""
        state = "visible" if is_it else "hidden"
        self.page.evaluate(
            """state => {
                const property = { value: state, configurable: true };
                Object.defineProperty(document, "visibilityState", property);
                document.dispatchEvent(new Event("visibilitychange"));
            }""",
            state,
        )

    def row(self, name: str) -> None:
        """Click the row with this name, to open a folder or select a key."""
        self.page.locator(".row .name").get_by_text(name, exact=True).click()

    def sees(self, text: str, *, at: str = "body") -> None:
        """Wait until a text is visible."""
        self.page.locator(at).get_by_text(text).first.wait_for()
