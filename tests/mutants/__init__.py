"""Mutation testing: each patch introduces one bug, which `tests.mutants.run` expects to be caught.

The first line of a patch states the rule that it breaks. `Test:` names the tests that must all fail
with it, and `Simulation:` the simulation (see `run.SIMULATIONS`) in which some seed must fail. The
patches `f..` revert the fix of a pysyncobj defect, `rule_..` break a safety rule, and `member_..`
break another guarantee of a member.
"""
