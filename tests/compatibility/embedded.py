"""Stores the directories of embedded nodes: a lone one, and three voters with a read replica.

They have a secret, users, rate limits and authors. `python tests/compatibility/embedded.py DIR`
writes them, and their contents as JSON. This file imports no other test code, so that the
interpreter of the last release can run it.
"""

import hashlib
import json
import sys
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from pathlib import Path

from kvstore.client import EVERYTHING, Client, Timing, prefix
from kvstore.embed import Node
from kvstore.testing import wait_until

SAMPLE = "embedded.tar.xz"
ADDRESSES = {f"app{number}": f"127.83.1.{number}:2380" for number in (1, 2, 3, 4)}
"""The nodes' addresses, which are fixed because their data contains them."""
PEERS = list(ADDRESSES.values())[:3]
_SECRET = hashlib.sha256(b"of the stored nodes").hexdigest()
_TIMEOUT_S = 120
_FOR_YEARS_S = 1_000_000_000
_OPTIONS = {
    "user": "root",
    "password": "of root",
    "timeout": _TIMEOUT_S,
    "timing": Timing(timeout_s=_TIMEOUT_S),
    # By default, the history would be compacted as soon as the recording is an hour old.
    "flags": ["--bcrypt-cost=4", "--auto-compaction-retention=0"],
}


@contextmanager
def lone(directory: Path) -> Iterator[list[Node]]:
    """Open the lone node."""
    with Node(directory / "lone", **_OPTIONS) as node:
        yield [node]


@contextmanager
def clustered(directory: Path) -> Iterator[list[Node]]:
    """Open the voters together, and then the read replica, which thus closes first."""
    with ExitStack() as stack:

        def opened(name: str) -> Node:
            place = {"address": ADDRESSES[name], "peers": PEERS, "secret": _SECRET}
            return stack.enter_context(Node(directory / name, **place, **_OPTIONS))

        *voters, replica = ADDRESSES
        with ThreadPoolExecutor(len(voters)) as pool:
            nodes = list(pool.map(opened, voters))
        yield [*nodes, opened(replica)]


def as_ada(node: Node) -> Client:
    """Return a client of the user who may use `app/` and the recipes in it."""
    return Client(node.endpoint, user="ada", password="of ada", timing=_OPTIONS["timing"])


def contents(client: Client) -> dict:
    """Return what a node holds, as it would be read from JSON."""
    changes = [event.kv for event in client.history(EVERYTHING)]
    authors = client.revision_authors(changes)
    times = client.revision_times(kv.mod_revision for kv in changes)
    found = {
        "changes": [
            [kv.key.decode(), kv.value.decode(), kv.mod_revision, kv.lease] for kv in changes
        ],
        "authors": {revision: [who.kind, who.name] for revision, who in authors.items()},
        "times": {revision: time.isoformat() for revision, time in times.items()},
        "limits": [
            [limit.user, limit.requests_per_s, limit.bytes_per_s]
            for limit in client.rate_limit_list()
        ],
        "members": sorted(
            [member.name, member.member_id, member.is_read_replica]
            for member in client.member_list()
        ),
        "counter": client.counter("app/starts").get(),
        "queued": client.queue("app/jobs").size(),
    }
    return json.loads(json.dumps(found))


def _fill(node: Node) -> dict:
    root = node.client
    root.put("app/colour", "before there were users")
    root.role_add("app")
    for keys in ("app/", ".kvstore/markers/"):
        root.role_grant_permission("app", prefix(keys), "readwrite")
    for user, role in (("root", "root"), ("ada", "app")):
        root.user_add(user, f"of {user}")
        root.user_grant_role(user, role)
    root.auth_enable()
    root.rate_limit_set("ada", requests_per_s=5000, bytes_per_s=10_000_000)
    with as_ada(node) as ada:
        ada.put("app/colour", "blue")
        ada.put("app/leased", "1", lease=ada.grant(_FOR_YEARS_S).lease_id)
        ada.counter("app/starts").add(3)
        for job in ("first", "second"):
            ada.queue("app/jobs").put(job)
    last = root.delete("app/colour").header.revision
    wait_until(lambda: last in root.revision_times([last]), what="the leader to sample the time")
    return contents(root)


if __name__ == "__main__":
    home = Path(sys.argv[1])
    for kind in (lone, clustered):
        with kind(home) as running:
            (home / f"{kind.__name__}.json").write_text(json.dumps(_fill(running[-1])))
