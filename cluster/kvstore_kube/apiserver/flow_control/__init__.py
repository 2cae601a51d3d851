"""API Priority and Fairness.

`dispatcher` matches a request to a FlowSchema and its priority level, `fair_queue` queues requests
that exceed the level's concurrency limit, and `kube_api.default_levels` has the defaults.
"""
