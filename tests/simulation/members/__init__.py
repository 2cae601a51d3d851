"""Deterministic simulation of complete members: Raft, WAL, apply, watches, leases and services.

`hosts` has the machines. `cluster` connects them and injects faults. `clients`, `lease_clients` and
`watchers` run workloads and keep `records`, which `verification` checks against what the members
applied. `raft_invariants` observes every step. `profile` draws a seed's parameters. The other
modules each add one workload or fault.

`python -m tests.simulation.members --seeds 0:200 --jobs 2`
"""
