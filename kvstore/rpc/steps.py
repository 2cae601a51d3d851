"""Runs the steps of a multi-step call, with other calls served in between.

If a step raises, `failed` receives the error and must release the call's resources and respond.
This module keeps no references, so a call's state is freed after its last step.
"""

from collections.abc import Callable
from functools import partial

from kvstore.base.errors import RpcError
from kvstore.member.failures import request_failed
from kvstore.member.interfaces import Scheduler

Step = Callable[[], None]
Failed = Callable[[RpcError], None]


def run_step(step: Step, failed: Failed) -> None:
    """Run a step now."""
    try:
        step()
    except Exception as cause:  # an error fails only this call
        failed(request_failed(cause))


def step_soon(scheduler: Scheduler, step: Step, failed: Failed) -> None:
    """Run a step in the next loop iteration."""
    scheduler.soon(partial(run_step, step, failed))


def step_later(scheduler: Scheduler, delay_s: float, step: Step, failed: Failed) -> None:
    """Run a step after a delay."""
    scheduler.later(delay_s, partial(run_step, step, failed))
