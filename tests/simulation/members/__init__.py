"""Deterministic simulation of complete members: Raft, WAL, apply, watches, leases and services.

`machine` is one host with a member. `cluster` connects machines and injects faults. `clients`,
`lease_clients` and `watchers` run workloads and keep `records`. `oracle` observes what every member
applies, and `verification` checks the records against that history. `profile` draws a seed's
parameters. The other modules each add one workload or fault.

`python -m tests.simulation.members --seeds 0:200 --jobs 2`
"""
