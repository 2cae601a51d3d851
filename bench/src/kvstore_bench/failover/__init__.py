"""What clients notice when a member fails: pauses, errors and lost leases.

`events` injects the faults into a `cluster`. `run` keeps two load generators going meanwhile:
`drivers/go/failover.go` and `python_load`. `history` checks what they saw, `table` sums it up, and
`command` is the command line.
"""
