"""Runs random operations on our store and on TCPStore, and fails if a result differs."""

import random
import sys
from datetime import timedelta

import torch.distributed as dist

from kvstore.client import Client
from kvstore.torchrun import create_store

KEYS = ("a", "b", "a/b", "é", "")
VALUES = (b"", b"1", "7", b"\xff\x00")


def operation(rng: random.Random) -> tuple:
    key, other = rng.sample(KEYS, 2)
    value, second = rng.choices(VALUES, k=2)
    return rng.choice(
        [
            ("set", key, value),
            ("multi_set", [key, other], [value, second]),
            ("append", key, value),
            ("compare_set", key, value, second),
            ("add", "counter", rng.randint(-5, 2**40)),
            ("delete_key", key),
            ("get", rng.choice([key, "counter"])),
            ("multi_get", [key, other]),
            ("wait", [key, other]),
            ("wait", [key], timedelta(milliseconds=1)),
            ("check", [key, other]),
            ("num_keys",),
        ]
    )


def outcome(store: dist.Store, name: str, *arguments: object) -> object:
    try:
        return getattr(store, name)(*arguments)
    except dist.DistStoreError:
        return "timed out"


def compare(ours: dist.Store, theirs: dist.Store, seed: int) -> None:
    rng = random.Random(seed)
    ours.set_timeout(timedelta(milliseconds=5))
    for _ in range(300):
        name, *arguments = operation(rng)
        awaited = [arguments[0]] if name == "get" else arguments[0] if arguments else []
        # The reference needs a long timeout on a busy machine, so it is not left to time out.
        if name in {"get", "multi_get", "wait"} and not theirs.check(awaited):
            expected = "timed out"
        else:
            expected = outcome(theirs, name, *arguments[: 1 if name == "wait" else None])
        found = outcome(ours, name, *arguments)
        assert found == expected, (name, arguments, found, expected)


def reference() -> dist.Store:
    return dist.TCPStore("127.0.0.1", 0, is_master=True)


with Client(sys.argv[1]) as client:
    direct, wrapped = create_store(client, "direct"), create_store(client, "wrapped")
    compare(direct, reference(), 1)
    compare(dist.PrefixStore("p", wrapped), dist.PrefixStore("p", reference()), 2)
    assert dist.PrefixStore("p", wrapped).clone().has_extended_api()
print("the same")
