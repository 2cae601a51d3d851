"""A run depends on its plan alone. What could make it differ is simulated or reported."""

import asyncio
import contextlib
import datetime as dt
import os
import random
import secrets
import socket
import sqlite3
import subprocess
import threading
import time
import uuid
from time import monotonic

import pytest

from kvstore.client import AsyncClient, Client
from kvstore.simulation import NotSimulated, simulate


def test_clocks_rngs_and_the_order_of_tasks_follow_the_seed():
    async def observe(world):
        canceled = []

        async def wait(number):
            try:
                await asyncio.sleep(10)
            finally:
                canceled.append(number)

        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(1), asyncio.TaskGroup() as group:
                for number in range(30):
                    group.create_task(wait(number))
        clocks = (time.time(), time.time_ns(), monotonic(), time.perf_counter())
        numbers = (random.random(), random.Random().random(), secrets.token_hex(), os.urandom(4))
        world.log(repr((canceled, clocks, numbers, uuid.uuid4())))

    first, second, other = (simulate(observe, seed, members=1) for seed in (1, 1, 2))
    assert first.error is None
    assert first.digest == second.digest != other.digest


def test_the_real_world_is_restored_afterwards():
    before = (time.time, monotonic, os.urandom, random.getstate(), random.Random.seed)
    assert simulate(lambda world: asyncio.sleep(1), members=1).error is None
    assert before == (time.time, monotonic, os.urandom, random.getstate(), random.Random.seed)


@pytest.mark.parametrize(
    ("action", "cause"),
    [
        (lambda path: time.sleep(1), "asyncio.sleep"),
        (lambda path: threading.Event().wait(), "waiting for a thread"),
        (lambda path: [*iter(time.time, 0)], "passes only at an `await`"),
        (lambda path: socket.socket(), "a real socket"),
        (lambda path: threading.Thread(target=print).start(), "a thread"),
        (lambda path: subprocess.Popen(["true"]), "a real process"),
        (lambda path: path.write_text("x"), "writing to the file"),
        (sqlite3.connect, "the database file"),
        (lambda path: dt.datetime.now(dt.UTC), "datetime.now() reads the real clock"),
        (lambda path, clock=time.time: clock(), "time.time() reads the real clock"),
        (lambda path: Client(f"unix:{path}").get("k"), "blocking Client"),
        (lambda path: asyncio.get_running_loop().add_reader(0, print), "loop.add_reader()"),
    ],
)
def test_real_io_is_reported_even_if_the_code_catches_the_error(action, cause, tmp_path):
    async def test(world):
        with contextlib.suppress(Exception):
            action(tmp_path / "file")

    error = simulate(test, members=1, detect_real_clocks=True).error
    assert isinstance(error, NotSimulated)
    assert cause in str(error)
    assert not (tmp_path / "file").exists()


def test_a_client_of_an_address_outside_the_world_is_reported():
    async def test(world):
        await AsyncClient("store.invalid:1").get("k")

    assert "a connection to store.invalid:1" in str(simulate(test, members=1).error)
