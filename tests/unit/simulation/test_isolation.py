"""A run depends on its plan alone. What could make it differ is simulated or reported."""

import _socket
import _thread
import asyncio
import contextlib
import datetime as dt
import multiprocessing
import os
import random
import secrets
import select
import socket
import sqlite3
import subprocess
import threading
import time
import uuid
from concurrent.futures import Future
from time import monotonic

import pytest
import uvloop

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
    def snapshot():
        owners = (time, os, socket, select, threading, threading.Thread, socket.socket, Future)
        return [dict(vars(owner)) for owner in owners], monotonic, random.getstate()

    before, started = snapshot(), dt.datetime.now(dt.UTC)
    assert simulate(lambda world: time.sleep(1), members=1).error is None
    assert before == snapshot()
    assert dt.datetime.now(dt.UTC) >= started
    with socket.socket() as real:
        assert os.fstat(real.fileno())


def test_calendars_show_the_wall_clock_of_the_process():
    def test(world, stored=time.time):
        time.sleep(100)
        world.loop.current_process.clock_offset_s = 86_400
        now = time.time()
        assert 1_700_086_400 < now < 1_700_090_000
        for reading in (stored(), dt.datetime.now(dt.UTC).timestamp(), time.clock_gettime(0)):
            assert reading == pytest.approx(now, abs=1e-5)
        assert time.gmtime() == time.gmtime(now)
        assert time.strftime("%c") == time.strftime("%c", time.localtime(now))
        assert time.ctime() == time.asctime() == time.ctime(now)

    assert simulate(test, members=1, detect_real_clocks=True).error is None


def test_without_time_machine_datetime_now_is_reported(monkeypatch):
    monkeypatch.setattr("kvstore.simulation.fakes.clock._time_machine", lambda: None)
    run = simulate(lambda world: dt.datetime.now(dt.UTC), members=1, detect_real_clocks=True)
    assert "pip install time-machine" in str(run.error)


def test_other_threads_keep_the_real_world():
    ask, answers = socket.socketpair()
    asked, answered, seen = threading.Lock(), threading.Lock(), []
    asked.acquire()
    answered.acquire()

    def outsider():
        with asked, socket.socket() as real:
            seen.extend([time.time(), dt.datetime.now(dt.UTC).timestamp(), type(real)])
        answered.release()

    def test(world):
        asked.release()
        answered.acquire()
        ask.send(b"x")

    started, thread = time.time(), threading.Thread(target=outsider)
    thread.start()
    with ask, answers:
        error = simulate(test, members=1).error
    thread.join()
    assert min(seen[:2]) >= started - 1
    assert seen[2] is socket.socket
    assert "opened before the run" in str(error)


@pytest.mark.parametrize(
    ("action", "cause"),
    [
        (lambda path: time.sleep(1), "asyncio.sleep"),
        (lambda path: threading.Event().wait(), "waiting for a thread"),
        (lambda path: [*iter(time.time, 0)], "passes only at an `await`"),
        (lambda path: socket.socket(type=socket.SOCK_DGRAM), "a real socket"),
        (lambda path: _socket.socket(), "a real socket"),
        (lambda path: _thread.start_new_thread(print, ()), "Use threading.Thread"),
        (lambda path: uvloop.new_event_loop(), "uvloop does its I/O in C"),
        (lambda path: select.select([0], [], [], 0), "polling a real file"),
        (lambda path: subprocess.Popen(["true"]), "a real process"),
        (lambda path: multiprocessing.get_context("spawn").Process().start(), "a real process"),
        (lambda path: path.write_text("x"), "writing to the file"),
        (sqlite3.connect, "the database file"),
        (lambda path: time.process_time(), "time.process_time() reads the real clock"),
        (lambda path, clock=time.monotonic: clock(), "time.monotonic() reads the real clock"),
        (lambda path: Client(f"unix:{path}").get("k"), "would block the event loop"),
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
    assert f" at {__file__}:" in str(error)
    assert not (tmp_path / "file").exists()


def test_a_client_of_an_address_outside_the_world_is_reported():
    async def test(world):
        await AsyncClient("store.invalid:1").get("k")

    assert "a connection to store.invalid:1" in str(simulate(test, members=1).error)
