"""Runs the steps of a multi-step call, with other calls served in between.

If a step raises, `failed` receives the error and must release the call's resources and respond.
This module keeps no references, so a call's state is freed after its last step.
"""

from collections.abc import Callable
from functools import partial

from kvstore.base.errors import RpcError
from kvstore.member import Member
from kvstore.member.failures import request_failed
from kvstore.member.interfaces import Scheduler
from kvstore.rpc.call import UnaryCall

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


def fail_call(call: UnaryCall, error: RpcError) -> None:
    """Complete a call with `error`."""
    call.fail(error.code, error.message)


def resume_call(call: UnaryCall, step: Step, error: RpcError | None) -> None:
    """End a call's wait: fail it with `error`, or else run its next step."""
    if error is None:
        run_step(step, partial(fail_call, call))
    else:
        fail_call(call, error)


def after_read(member: Member, call: UnaryCall, step: Step) -> None:
    """Run a call's step once this member has applied all that has been committed by now."""
    member.read(partial(resume_call, call, step))
