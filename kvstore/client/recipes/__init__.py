"""Coordination recipes, built only on keys, transactions, watches and leases.

Internal: not part of the public API.

Each recipe is written once, as `async_<name>`, against `AsyncKeyspace` and the primitives of
`async_runtime`. tools/generate_sync_client.py derives the blocking `sync_<name>` from it. Logic
without I/O is in the other modules, which both variants share.

Locks, semaphores, elections, gates and barriers share one wait queue: `queueing` has its rules, and
`async_wait_queue` one participant's I/O. `async_lock`, `async_election` and `async_barrier` are the
public classes, and `lock_errors` their errors.

Shared state: `async_commit` applies a transaction exactly once, by the rules in `markers`. On it
are built `async_transaction` (with `workspace`), `async_counter` and `async_work_queue` (with
`work_items` and `work_gaps`). `async_cache` keeps a `mirror` up to date. They back off with
`async_retries`, survive a fork with `per_process`, and raise `state_errors`.

Users reach a recipe through a method of the client, such as `client.lock(name)`.
"""
