"""The controllers of kube-controller-manager, which drive the cluster toward its desired state.

Internal: not part of the public API.

Most controllers have two parts. A *plan* is a pure function that compares the current state with
the desired state and returns the actions to take. `reconcile` executes the plan and is idempotent.
Plans take the time as `now`, in Unix seconds.

    catalogue           all controllers, by their `--controllers` names
    workloads           ReplicaSet, Deployment, StatefulSet, DaemonSet
    autoscaling         HorizontalPodAutoscaler
    batch               Job, CronJob, TTL after finished
    network             Endpoints and EndpointSlices
    storage             PersistentVolumes and their claims
    identity            certificate signing, service accounts, the root CA
    nodes               node lifecycle and taint-based eviction
    policy              PodDisruptionBudget and ResourceQuota
    garbage_collection  owner references, namespace deletion, terminated pods
    common              helpers that the packages above share

Invariants:
- A workload controller updates and deletes only objects that it owns, matched by UID.
- After a create or delete with an unknown outcome, a controller waits until the watch reports it,
  for at most five minutes.
- Status is written only when it has changed.
"""
