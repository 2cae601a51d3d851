"""Damages one of three real members under load, again and again: `make damages DAMAGES=1000`.

Each time, the member must become a whole voter again with its usual command line, and every value
that it serves or backs up meanwhile must be right. In the end no acknowledged write may be lost,
and all members must have the same history and hash.

With `--two-keyspaces`, each damage hits the keyspaces of two members, which must keep their IDs.

The history is never compacted, so a new cluster takes over after every 50 damages, with the next
seed. `--count 50 --seed N` repeats one of them.
"""

import argparse
import json
import shutil
import time
import urllib.request
from collections import Counter
from pathlib import Path
from random import Random

from kvstore.apply.backup_file import chunks_of
from kvstore.apply.snapshot import SnapshotBuilder
from kvstore.backend.memory_backend import MemoryBackend
from kvstore.client import Client, RpcError
from kvstore.mvcc.store import Store
from kvstore.wire.pb import kv_pb2, rpc_pb2
from tests.support.clients.target import Target
from tests.support.clients.writing_load import WritingLoad, check_members_agree
from tests.support.clusters.process import KVSTORED, ClusterProcess, MemberProcess, wait_until

_FILE_DAMAGES = ("flip", "cut", "zero", "remove")
_DAMAGES = (*_FILE_DAMAGES, *_FILE_DAMAGES, "flip while running", "empty disk", "old image")
_KEYSPACE_FILES = ("keyspace.*/data.mdb", "keyspace.*/checkpoint")
_ALL_FILES = ("identity.json", "wal/*.wal", *_KEYSPACE_FILES)
_REPAIRS = {"replaced": b"the member was replaced", "fetched": b"the keyspace was fetched"}
_WHOLE_S = 120.0
_DAMAGES_PER_CLUSTER = 50
_FIXED = {b"fixed/%03d" % number: b"%03d" % number * (1 + 7 * number) for number in range(200)}
_FIRST_PAGES_BYTES = 8192
"""LMDB's meta pages, which every start rewrites."""


def is_whole(member: MemberProcess) -> bool:
    """Whether a member is healthy, and the cluster has three started voters and no repair."""
    assert member.is_running, f"{member.name} has stopped:\n{member.log()[-3000:]}"
    try:
        with urllib.request.urlopen(f"http://{member.endpoint}/metrics", timeout=3) as response:
            metrics = response.read()
        with urllib.request.urlopen(f"{member.peer_url}/members", timeout=3) as response:
            members = json.load(response)
    except OSError:
        return False
    names = [member["name"] for member in members if "name" in member]
    return len(names) == 3 and b"kvstore_member_repair{" not in metrics and member.is_healthy()


def _damage_a_file(
    member: MemberProcess, how: str, rng: Random, patterns: tuple[str, ...] = _ALL_FILES
) -> str:
    directory = member.data_dir / "member"
    pattern = rng.choice(patterns)
    found = sorted(directory.glob(pattern), key=lambda path: (len(path.parent.name), path))
    path = rng.choice(found) if pattern.startswith("wal") else found[-1]  # the current generation
    used = len(path.read_bytes().rstrip(b"\0"))
    offset = rng.randrange(max(used, 1))
    if how == "remove":
        path.unlink()
    elif how == "flip":
        _flip(path, offset, rng)
    else:
        with path.open("r+b") as file:
            if how == "cut":
                file.truncate(offset)
            else:
                file.seek(offset)
                file.write(bytes(min(4096, used - offset)))
    return f"{how} {path.relative_to(directory)} at {offset}"


def _flip(path: Path, offset: int, rng: Random) -> None:
    with path.open("r+b") as file:
        file.seek(offset)
        (byte,) = file.read(1) or b"\0"
        file.seek(offset)
        file.write(bytes([byte ^ 1 << rng.randrange(8)]))


def _flip_a_value(member: MemberProcess, rng: Random) -> str:
    """Flip a bit in every copy of one value, which the next read must notice."""
    key = rng.choice(sorted(_FIXED)[20:])
    for path in (member.data_dir / "member").glob("keyspace.*/data.mdb"):
        content, offset = path.read_bytes(), _FIRST_PAGES_BYTES
        while (offset := content.find(_FIXED[key], offset)) >= 0:
            _flip(path, offset, rng)
            offset += len(_FIXED[key])
    return f"flip the value of {key.decode()}"


def _damage(member: MemberProcess, how: str, load: WritingLoad, rng: Random) -> str:
    if how == "flip while running":
        return f"{_flip_a_value(member, rng)} while running"
    member.kill()
    done = how
    if how == "empty disk":
        shutil.rmtree(member.data_dir)
    elif how == "old image":
        image = member.data_dir.with_name("image")
        shutil.copytree(member.data_dir, image)
        member.start()
        wait_until(lambda: is_whole(member), _WHOLE_S, "no restart", 0.2)
        member.kill()
        shutil.rmtree(member.data_dir)
        image.rename(member.data_dir)
    else:
        done = _damage_a_file(member, how, rng)
    member.start()
    return done


def _damage_keyspaces(members: list[MemberProcess], rng: Random) -> str:
    """Damage keyspaces so that none of them is repaired before all are damaged."""
    how = rng.choice((*_FILE_DAMAGES, "flip while running"))
    if how == "flip while running":
        return "; ".join(f"{_flip_a_value(member, rng)} while running" for member in members)
    for member in members:
        member.kill()
    # A random offset is often in a free page, where it would do no harm.
    done = [
        f"{_damage_a_file(member, how, rng, _KEYSPACE_FILES)}, {_flip_a_value(member, rng)}"
        for member in members
    ]
    for member in members:
        member.start()
    return "; ".join(done)


def _serves_right_values(target: Target, index: int) -> bool:
    request = rpc_pb2.RangeRequest(key=b"fixed/", range_end=b"fixed0")
    response = target.start("Range", request, index, timeout_s=3, wait_for_ready=False).outcome()
    if not isinstance(response.response, rpc_pb2.RangeResponse):
        return False
    assert {kv.key: kv.value for kv in response.response.kvs} == _FIXED, "damage was served"
    return True


def _check_backup(member: MemberProcess) -> str:
    """Ask a member for a backup, which must fail, or have the right values."""
    path = member.data_dir.with_name("backup")
    try:
        with Client(member.endpoint) as client, path.open("wb") as file:
            file.writelines(chunk for chunk, _ in client.snapshot())
    except RpcError:
        return "backups refused"
    backend = MemoryBackend()
    builder = SnapshotBuilder(backend, None)
    for chunk in chunks_of(path):
        builder.add(chunk)
    builder.require_complete()
    found = [
        kv_pb2.KeyValue.FromString(record or b"")
        for record in Store(backend).view().key_values([*_FIXED])
    ]
    assert {kv.key: kv.value for kv in found} == _FIXED, "damage was backed up"
    return "backups right"


def _logged(members: list[MemberProcess], message: bytes) -> int:
    return sum(member.log_file.read_bytes().count(message) for member in members)


def _wait_until_whole(cluster: ClusterProcess, target: Target, hit: list[int], done: str) -> None:
    wait_until(
        lambda: (
            all([_serves_right_values(target, index) for index in hit])  # noqa: C419 - read on each
            and all(map(is_whole, cluster.members))
        ),
        _WHOLE_S,
        f"the cluster is not whole after: {done}",
        0.3,
    )


def run(count: int, seed: int, *, two_keyspaces: bool = False) -> None:
    """Inflict `count` damages, and check the cluster."""
    rng, outcomes = Random(seed), Counter[str]()
    with ClusterProcess(KVSTORED, 3) as cluster:
        target = Target("candidate", cluster.endpoints)
        for key, value in _FIXED.items():
            target.call("Put", rpc_pb2.PutRequest(key=key, value=value))
        time.sleep(6)  # a checkpoint covers the values, and the members' attributes
        with WritingLoad(target, writers=1) as load:
            for number in range(count):
                hit = rng.sample(range(3), 2) if two_keyspaces else [rng.randrange(3)]
                members, began = [cluster.members[index] for index in hit], time.monotonic()
                before = {repair: _logged(members, line) for repair, line in _REPAIRS.items()}
                if two_keyspaces:
                    done = _damage_keyspaces(members, rng)
                else:
                    done = _damage(members[0], _DAMAGES[number % len(_DAMAGES)], load, rng)
                if "while running" in done and number % 2:  # or else a read meets the damage first
                    outcomes[_check_backup(members[0])] += 1
                _wait_until_whole(cluster, target, hit, done)
                if "keyspace" in done:  # damage that the start has missed would still be there
                    outcomes.update(map(_check_backup, members))
                load.wait_for_progress()
                repairs = +Counter(
                    {name: _logged(members, _REPAIRS[name]) - had for name, had in before.items()}
                )
                assert not two_keyspaces or repairs == {"fetched": 2}, f"{repairs} after: {done}"
                outcomes.update(repairs or ["no repair needed"])
                names, took_s = [member.name for member in members], time.monotonic() - began
                print(f"{number + 1} {names}: {done}: {dict(repairs)}, {took_s:.1f} s", flush=True)
                for member in members:  # it stops repairing itself once too many have piled up
                    shutil.rmtree(member.data_dir / "member" / "set-aside", ignore_errors=True)
        check_members_agree(target, load.outcomes)
        target.close()
    print(f"{count} damages, {dict(outcomes)}; {load.acknowledged} acknowledged puts, none lost")


if __name__ == "__main__":
    parser = argparse.ArgumentParser(prog="python -m tests.e2e.damages", description=__doc__)
    parser.add_argument("--count", type=int, default=20)
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--two-keyspaces", action="store_true")
    chosen = parser.parse_args()
    for seed, first in enumerate(range(0, chosen.count, _DAMAGES_PER_CLUSTER), chosen.seed):
        print(f"seed {seed}", flush=True)
        run(
            min(_DAMAGES_PER_CLUSTER, chosen.count - first),
            seed,
            two_keyspaces=chosen.two_keyspaces,
        )
