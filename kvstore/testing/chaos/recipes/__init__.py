"""The chaos workload for the client's recipes: locks, elections, queues, caches and the others.

Internal, except for what docs/reference/api.md lists.

`load` runs the workload. It starts worker processes (`process`), half with the blocking client and
half with asyncio, and disturbs them: it pauses them, cuts them off, revokes their leases and
compacts the history. `async_worker` uses the recipes, and records each use as an operation;
`sync_worker` is generated from it. `plan` has the names and limits that workers and checks share.

The checks are pure, and know only what the recipes document. `evidence` indexes a history, which
includes a watch of every change in the store. `lock_checks` and `data_checks` compare what workers
observed with what the store did, and `checks` turns that into one finding per recipe.

Invariant: a recipe holds only if it completed an operation, and the store's history has no gap.
"""
