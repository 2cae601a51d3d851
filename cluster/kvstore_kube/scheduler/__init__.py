"""The scheduler: assigns pending pods to nodes, like kube-scheduler's default profile.

Internal: not part of the public API.

    scheduler            the scheduling loop: writes bindings, conditions and events
    queue                the scheduling queue of pending pods
    cache                nodes and their pods, updated incrementally for cheap snapshots
    decision             filters and scores the nodes for one pod; deterministic
    filters, scores      the filter and score plugins, one function each
    affinity, spread     the two plugins that depend on other pods
    volumes              volume binding
    preemption           selects victims when no node fits
    pod_info, node_info  precomputed pod and node data, and the snapshot

Invariants:
- Each decision uses one snapshot. A pod that is being bound counts on its node before the watch
  reports it, so two pods never claim the same resources.
- An unschedulable pod waits for a cluster event that could help it, for at most five minutes.
"""
