"""Filters that observe or disturb requests. Only `metrics` is always on.

    metrics  counts requests in `measurements`; `metrics_text` renders `/metrics`
    audit    builds audit events, as `audit_policy` says; `audit_file` writes and rotates the log
    report   what each client did, for tests; with `loops`, `rbac_usage` and `report_text`
    faults   injects the faults that `fault_rules` describes; `disturbances` carries them out
    facts    what several filters want to know of an exchange

Invariants:

- A filter's memory has a bound that no client can raise.
- Only `faults` changes what a client sees, apart from the `Audit-Id` header.
"""
