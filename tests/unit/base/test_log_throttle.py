"""A repeated problem is logged now and then, and the memory for that is bounded."""

from kvstore.base.clock import SystemClock
from kvstore.base.log_throttle import PROBLEMS_MAX, LogThrottle


def test_only_the_latest_problems_are_remembered():
    throttle = LogThrottle(SystemClock())
    assert all(throttle.admits(problem) for problem in range(PROBLEMS_MAX + 1))
    assert not throttle.admits(1)
    assert throttle.admits(0)
