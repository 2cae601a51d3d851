"""The controllers of long-running workloads.

Each controller does the I/O for the pure modules to its right.

    replica_set   replica_plan                ReplicaSet and ReplicationController
    deployment    rollout, deployment_status  Deployment
    stateful_set  stateful_plan               StatefulSet
    daemon_set    daemon_plan                 DaemonSet

`revisions` maintains the ControllerRevisions of StatefulSets and DaemonSets.
"""
