"""examples/webapp without an operator: `python -m tests.e2e.embed.unattended`, `make webapp`.

It grows from a lone node to three replicas, and goes through deploys in which the releases overlap
and the old one is deleted, while it writes ten times its quota. Only the web servers are started
and stopped. No acknowledged write may be lost, and carts must expire on time.
"""

import argparse
import contextlib
import json
import shutil
import signal
import tempfile
import threading
import time
from collections import Counter
from dataclasses import dataclass
from pathlib import Path

from kvstore.client import prefix
from kvstore.embed import generate_secret
from kvstore.testing.waiting import wait_until
from tests.e2e.embed.processes import members_of
from tests.e2e.embed.releases import Release
from tests.e2e.embed.webapp import EXAMPLE, NO_RESPONSE, TIMEOUT_S, Customers, Replica

QUOTA_BYTES = 8_000_000
CART_BYTES = 100_000
CART_TTL_S = 60
LATE_S_MAX = 15.0
"""Each of the dozen restarts in a cart's life may add a second."""
POLL_S = 0.5
LONE_DEPLOYS = 3


@dataclass
class Cart:
    """A cart that nobody changes. Its TTL began between the first two times."""

    path: str
    sent_at: float
    stored_at: float
    seen_at: float = 0.0
    gone_at: float = 0.0

    @property
    def late_s(self) -> float:
        return self.seen_at - self.stored_at - CART_TTL_S


class Shop:
    def __init__(self, directory: Path, *, workers: int) -> None:
        self.directory = directory
        self.machines = [
            Replica(directory / f"app{number}", "sync", workers=workers) for number in range(3)
        ]
        for machine in self.machines:
            machine.variables["APP_FLAGS"] = f"--quota-backend-bytes={QUOTA_BYTES}"
            machine.variables["APP_CART_TTL"] = str(CART_TTL_S)
            machine.variables["GUNICORN_CMD_ARGS"] = "--reuse-port"
        self.running = self.machines[:1]
        self.customers = Customers(self.machines, pause_s=0.5)
        self.carts: list[Cart] = []
        self.written_bytes = 0
        self._releases: list[Release] = []
        self._stopping = threading.Event()
        self._observer = threading.Thread(target=self._observe)
        self._observer.start()

    def start(self) -> None:
        release = self._next_release()
        for replica in self.running:
            replica.release = release
            replica.start()
        for replica in self.running:
            replica.wait_until_serving()

    def grow(self) -> None:
        """Deploy the same code with the addresses of three replicas."""
        self.running[0].stop()
        self._releases[-1].delete()
        secret = generate_secret()
        for machine in self.machines:
            machine.configure(self.machines, secret)
        self.running = self.machines
        self.start()

    def deploy(self) -> None:
        old, new = self._releases[-1], self._next_release()
        for replica in self.running:
            replica.replace_server(new)
        old.delete()
        for replica in self.running:
            wait_until(
                lambda data=replica.data: any(map(new.runs, members_of(data))),
                what=f"the member of {replica} to follow the release",
                timeout_s=TIMEOUT_S,
                poll_s=0.2,
            )

    def write_until(self, total_bytes: float) -> None:
        """Keep changing one cart through all replicas, and leave another to expire."""
        while self.written_bytes < total_bytes:
            replica = self.running[self.written_bytes // CART_BYTES % len(self.running)]
            content = str(self.written_bytes).ljust(CART_BYTES)
            assert (response := replica.request("PUT", "/carts/busy", content))[0] == 200, response
            assert self.running[0].request("GET", "/carts/busy") == (200, content.encode())
            self.written_bytes += CART_BYTES
        path, sent_at = f"/carts/{len(self.carts)}", time.monotonic()
        assert self.running[-1].request("PUT", path, "tea")[0] == 200
        self.carts.append(Cart(path, sent_at, time.monotonic()))

    def _next_release(self) -> Release:
        self._releases.append(release := Release(self.directory / f"r{len(self._releases)}"))
        shutil.copytree(EXAMPLE, release.packages, dirs_exist_ok=True)
        return release

    def _observe(self) -> None:
        while not self._stopping.wait(POLL_S):
            for cart in [cart for cart in self.carts if not cart.gone_at]:
                asked_at = time.monotonic()
                with contextlib.suppress(*NO_RESPONSE):
                    code, _ = self.machines[0].request("GET", cart.path)
                    if code == 200:
                        cart.seen_at = asked_at
                    elif code == 404:
                        cart.gone_at = time.monotonic()

    def check_orders(self) -> str:
        customers = self.customers
        customers.stop()
        assert customers.unexpected == []
        for replica in self.running:
            with replica.client() as client:
                wait_until(lambda: not client.range(prefix("orders/")).count, what="the billing")
                invoices = client.range(prefix("invoices/"))
                items = Counter(json.loads(invoice.value)["order"] for invoice in invoices)
                assert [member.is_learner for member in client.member_list()] == [False] * 3
            assert set(customers.acknowledged) - set(items) == set(), "acknowledged, and lost"
            assert set(items.values()) == {1}, "billed twice"
        return (
            f"{len(customers.acknowledged)} orders acknowledged and none lost, "
            f"{len(customers.unknown)} without a verdict"
        )

    def check_carts(self) -> str:
        carts = self.carts
        wait_until(lambda: all(cart.gone_at for cart in carts), what="expiry", timeout_s=TIMEOUT_S)
        assert [cart for cart in carts if cart.gone_at < cart.sent_at + CART_TTL_S] == []
        assert [cart for cart in carts if cart.late_s > LATE_S_MAX] == []
        each = ", ".join(f"{cart.late_s:.0f}" for cart in carts)
        return f"no TTL ended early; seconds late: {each}"

    def stop(self) -> None:
        for replica in self.running:
            replica.stop()
            assert "Traceback" not in replica.log.read_text(), replica.log

    def close(self) -> None:
        self._stopping.set()
        for machine in self.machines:
            machine.cut_power()
        self.customers.stop()
        self._observer.join()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--deploys", type=int, default=20)
    parser.add_argument("--workers", type=int, default=2, help="of each replica")
    given = parser.parse_args()
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # so that the replicas are ended
    directory = Path(tempfile.mkdtemp(prefix="webapp-")).resolve()
    print(f"unattended: logs in {directory}", flush=True)
    with contextlib.closing(Shop(directory, workers=given.workers)) as shop:
        steps = [shop.start, *[shop.deploy] * given.deploys]
        steps.insert(1 + LONE_DEPLOYS, shop.grow)
        for number, step in enumerate(steps, start=1):
            began = time.monotonic()
            step()
            shop.write_until(10 * QUOTA_BYTES * number / len(steps))
            print(f"unattended: {step.__name__}, {time.monotonic() - began:.0f} s", flush=True)
        print(f"unattended: wrote {shop.written_bytes / QUOTA_BYTES:.0f} times the quota")
        print(f"unattended: {shop.check_orders()}")
        print(f"unattended: {shop.check_carts()}")
        shop.stop()
    shutil.rmtree(directory)


if __name__ == "__main__":
    main()
