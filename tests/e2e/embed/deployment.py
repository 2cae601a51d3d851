"""The life of examples/webapp under orders: `python -m tests.e2e.embed.deployment`, `make webapp`.

Under each web server, it goes from three replicas to five and back, through a rolling restart,
kills and a wiped disk. No acknowledged order may be lost or billed twice, only the elected worker
may have written invoices, and no process may be left. A failed run keeps its directory.
"""

import argparse
import contextlib
import json
import os
import random
import shutil
import signal
import sys
import tempfile
import time
from collections import Counter
from collections.abc import Callable, Iterable, Sequence
from pathlib import Path

from kvstore.client import Client, Event, OutcomeUnknown, Unavailable, prefix
from kvstore.embed import generate_secret
from kvstore.testing.waiting import wait_until
from tests.e2e.embed.processes import members_of
from tests.e2e.embed.webapp import SERVERS, TIMEOUT_S, Customers, Replica

ELECTION = b"elections/billing/"
VOTERS = 3


def billed_items(history: Iterable[Event]) -> tuple[list[str], int]:
    """Check the invoices in the store's whole history; return their items, and count the terms."""
    candidates, items, terms = {}, [], set()
    for event in history:
        kv = event.kv
        if kv.key.startswith(ELECTION) and event.is_delete:
            del candidates[kv.key]
        elif kv.key.startswith(ELECTION):
            candidates[kv.key] = kv.create_revision
        elif kv.key.startswith(b"invoices/"):
            invoice = json.loads(kv.value)
            leader = min(candidates.values(), default=None)
            assert invoice["term"] == leader, f"{kv} was written during term {leader}"
            items.append(invoice["order"])
            assert kv.key == b"invoices/%08d" % len(items), f"{kv} is invoice {len(items)}"
            terms.add(leader)
    assert [item for item, count in Counter(items).items() if count > 1] == [], "billed twice"
    return items, len(terms)


class Deployment:
    """Five machines, of which `running` serve. Each step returns once they are all well again."""

    def __init__(self, directory: Path, server: str, *, workers: int, seed: int) -> None:
        self.machines = [Replica(directory / f"app{n}", server, workers=workers) for n in range(5)]
        self.running: list[Replica] = []
        self.random = random.Random(seed)
        secret = generate_secret()
        for machine in self.machines:
            machine.configure(self.machines[:VOTERS], secret)
        self.customers = Customers(self.machines, pause_s=0.2)

    # --- the steps

    def found(self) -> None:
        self._start(*self.machines[:VOTERS])

    def grow(self) -> None:
        self._start(*self.machines[VOTERS:])

    def restart_each(self) -> None:
        for replica in self.random.sample(self.running, len(self.running)):
            self._take_out(replica).stop()
            self._start(replica)

    def reconfigure(self) -> None:
        for value in ("paused", "on"):
            self._ask(lambda client, value=value: client.put("config/billing", value))
            for replica in self.running:
                replica.wait_until_serving(is_paused=value == "paused")

    def suspend_scheduler(self) -> None:
        """Let a leader go on after another has taken over."""
        pid, _ = self._scheduler()
        os.kill(pid, signal.SIGSTOP)
        self._until(lambda: self._scheduler()[0] != pid, "another scheduler")
        self._wait_for_invoices()
        os.kill(pid, signal.SIGCONT)

    def shrink(self) -> None:
        """Take out Raft's leader by `leave`, and then any other as an operator would."""
        leader = self._take_out(self._leader())
        leader.stop()
        leader.leave()
        other = self._take_out(self.random.choice(self.running))
        other.stop()

        def is_removed() -> bool:
            found = [
                member for member in self._ask(Client.member_list) if member.name == other.address
            ]
            with self.running[0].client() as client:
                for member in found:
                    client.member_remove(member.member_id)
            return not found

        self._until(is_removed, f"the removal of {other}")

    def kill_scheduler(self) -> None:
        os.kill(self._scheduler()[0], signal.SIGKILL)

    def kill_member(self) -> None:
        (pid,) = members_of(self._leader().data)
        os.kill(pid, signal.SIGKILL)

    def kill_server(self) -> None:
        replica = self._take_out(self._scheduler()[1])
        replica.kill()
        self._wait_for_invoices()
        self._start(replica)

    def wipe_disk(self) -> None:
        replica = self._take_out(self._leader())
        replica.cut_power()
        shutil.rmtree(replica.data)
        self._start(replica)

    # --- their parts

    def _start(self, *replicas: Replica) -> None:
        for replica in replicas:
            replica.start()
        for replica in replicas:
            replica.wait_until_serving()
        self.running += replicas
        self.settle()

    def _take_out(self, replica: Replica) -> Replica:
        self.running.remove(replica)
        return replica

    def _until(self, condition: Callable[[], object], what: str) -> object:
        """Wait through outages until `condition` returns something true, and return that."""
        result = None

        def holds() -> bool:
            nonlocal result
            with contextlib.suppress(Unavailable, OutcomeUnknown):
                result = condition()
            return bool(result)

        wait_until(holds, what=what, timeout_s=TIMEOUT_S, poll_s=0.3)
        return result

    def _ask(self, question: Callable[[Client], object], replica: Replica | None = None):
        with (replica or self.running[0]).client() as client:
            return self._until(lambda: [question(client)], f"a response of {replica}")[0]

    def _leader(self) -> Replica:
        def find() -> list[Replica]:
            statuses = {replica: self._ask(Client.status, replica) for replica in self.running}
            return [
                replica for replica, its in statuses.items() if its.leader == its.header.member_id
            ]

        return self._until(find, "a leader")[0]

    def _scheduler(self) -> tuple[int, Replica]:
        def find() -> list[tuple[int, Replica]]:
            leader = self._ask(lambda client: client.election(ELECTION[:-1]).leader())
            pid = leader and int(leader.value)
            return [(pid, replica) for replica in self.running if pid in replica.processes()]

        return self._until(find, "a scheduler that runs")[0]

    def _count(self, keys: str) -> int:
        return self._ask(lambda client: client.range(prefix(keys), count_only=True).count)

    def _wait_for_invoices(self) -> None:
        before = self._count("invoices/")
        self._until(lambda: self._count("invoices/") > before, "another invoice")

    def settle(self) -> None:
        """Wait until exactly the running replicas are members, three vote, and all take orders."""
        names = sorted(replica.address for replica in self.running)

        def is_complete() -> bool:
            members = self._ask(Client.member_list)
            voters = [
                member for member in members if not (member.is_learner or member.is_read_replica)
            ]
            return sorted(member.name for member in members) == names and len(voters) == VOTERS

        self._until(is_complete, f"the members to be {self.running}, with {VOTERS} voters")
        acknowledged, since = self.customers.acknowledged, len(self.customers.acknowledged)
        self._until(
            lambda: {*map(str, self.running)} <= {it.split("-")[0] for it in acknowledged[since:]},
            "an order on each replica",
        )
        self._wait_for_invoices()

    # --- the verdict

    def check(self) -> str:
        """Check the history of each member, stop everything, and return a summary."""
        customers = self.customers
        customers.stop()
        workers = sum(replica.workers for replica in self.running)
        self._until(lambda: self._count(ELECTION.decode()) == workers, "each worker to campaign")
        self._until(lambda: self._count("orders/") == 0, "all orders to be billed")
        end = self._ask(lambda client: client.put("end", "")).header.revision
        history, *others = (_history(replica, end) for replica in self.running)
        assert all(other == history for other in others), "the members' histories differ"
        items, terms = billed_items(history)
        assert set(customers.acknowledged) - set(items) == set(), "acknowledged, and lost"
        assert set(items) <= {*customers.acknowledged, *customers.unknown}
        assert customers.unexpected == []
        for replica in self.running:
            assert len(members_of(replica.data)) == 1
            replica.stop()
        for machine in self.machines:
            assert machine.processes() == []
            log = machine.log.read_text() if machine.log.exists() else ""
            assert "Traceback" not in log, log
        return (
            f"{len(customers.acknowledged)} orders acknowledged and none lost, "
            f"{len(customers.unknown)} without a verdict; {len(items)} invoices in {terms} terms"
        )

    def close(self) -> None:
        for machine in self.machines:
            machine.cut_power()
        self.customers.stop()


def _history(replica: Replica, end: int) -> list[Event]:
    events = []
    with replica.client() as client, client.watch(prefix(""), start_revision=1) as watch:
        while not events or events[-1].kv.mod_revision < end:
            events += watch.next_batch(TIMEOUT_S).events
    return [event for event in events if event.kv.mod_revision <= end]


STEPS = (
    *("grow", "restart_each", "reconfigure", "suspend_scheduler", "shrink"),
    *("kill_scheduler", "kill_member", "kill_server", "wipe_disk"),
)


def run(directory: Path, server: str, steps: Sequence[str], *, workers: int, seed: int) -> None:
    """Found a cluster, take the steps, and check the result."""
    with contextlib.closing(Deployment(directory, server, workers=workers, seed=seed)) as its:
        for step in ("found", *steps):
            began = time.monotonic()
            getattr(its, step)()
            its.settle()
            print(f"{server}: {step}, {time.monotonic() - began:.0f} s", flush=True)
        print(f"{server}: {its.check()}", flush=True)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--servers", nargs="+", choices=SERVERS, default=list(SERVERS))
    parser.add_argument("--steps", nargs="*", choices=STEPS, default=STEPS)
    parser.add_argument("--workers", type=int, default=2, help="of each replica")
    parser.add_argument("--seed", type=int, default=0, help="chooses among the replicas")
    given = parser.parse_args()
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # so that the replicas are ended
    for server in given.servers:
        directory = Path(tempfile.mkdtemp(prefix="webapp-"))
        print(f"{server}: seed {given.seed}, logs in {directory}", flush=True)
        run(directory, server, given.steps, workers=given.workers, seed=given.seed)
        shutil.rmtree(directory)
    return 0


if __name__ == "__main__":
    sys.exit(main())
