"""How a worker thread ends."""

import asyncio
import threading

import pytest

from kvstore.server.runtime import ThreadWorker


@pytest.mark.parametrize(("method", "expected"), [("close", [0, 1, 2]), ("abandon", [0])])
async def test_a_worker_finishes_its_job_and_only_close_runs_the_backlog(
    monkeypatch, method, expected
):
    worker = ThreadWorker(asyncio.get_running_loop(), "test")
    has_begun, may_end, ran = threading.Event(), threading.Event(), []

    def job(number):
        has_begun.set()
        may_end.wait()
        ran.append(number)

    for number in range(3):
        worker.submit(lambda number=number: job(number), lambda _: None)
    has_begun.wait()
    close = worker.close
    monkeypatch.setattr(worker, "close", lambda: (may_end.set(), close()))
    getattr(worker, method)()
    assert ran == expected
