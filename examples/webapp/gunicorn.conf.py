"""Runs the application's background work in each worker, after the fork and gevent's patches."""

from contextlib import ExitStack

running = ExitStack()


def post_worker_init(_worker: object) -> None:
    from wsgi import background  # noqa: PLC0415  # only --preload loads it in the master

    running.enter_context(background())


def worker_exit(_server: object, _worker: object) -> None:
    running.close()
