"""Tests against third-party clients, servers and test suites; `make interop` runs them all.

* `scripts/` has one entry point per peer. It builds or installs the peer and runs its tests, or
  exits with status 77 if a dependency is missing.
* `peers/` has what the scripts build and run: Go and Java sources, harnesses, and skip lists.
* `test_*.py` are the pytest modules that scripts run. They are skipped in a normal test run.
"""
