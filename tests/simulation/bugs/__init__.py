"""A benchmark of coordination bugs, for the search of `@simulated`: `make sim-bugs`.

Each module is a small program with production timeouts, modeled on the public report that its
docstring cites. It defines:

- `scenario(world, is_fixed)`, the test that its author would write. With `is_fixed` it runs the
  corrected twin, which must pass under any of the default faults.
- `SYMPTOM`, the message of the assertion that the bug fails.
- `PLAN`, a hand-written plan that shows the bug.
- `IS_BLOCKING`, whether the workers are plain functions instead of coroutines.

The programs in `known` and `tuning` are open: the search may be tuned on them. Those in `held_out`
measure how well that carries over, so do not read or run them while tuning. `known` has twelve
kinds that were tried on an earlier search. Of the other twelve, the eight whose module names have
the lowest SHA-256 were held out, before any search had run on them. One of them no longer measures
anything: the planner has a rule for `ids_from_the_wall_clock`.

Those in `unseen` were written without knowledge of the search. Do not tune on them either.
"""
