"""The kubelet: runs the pods of one node, in runc or as host processes.

Internal: not part of the public API.

    idle_node  a node that only pretends to run containers, for tests
    server     the HTTP API: logs, exec, attach and port-forward
    kubelet    the main loop, with one worker per pod
    node       node registration, status and Lease
    pods       the pod worker: lifecycle, probes, hooks and status
    sandbox    what a pod needs before it starts: network, volumes, container configuration
    oci        pulls, loads and stores OCI images
    runtime    the container runtime

These modules run in separate processes, without site-packages, so they import little:

    shim        a script: the parent process of each container
    enter       a script: runs a command in a container's namespaces
    bundle      starts and removes a runc container
    file_trees  handles directories that a container controls
    namespaces  sets up network, UTS, IPC and mount namespaces
    privileges  drops capabilities and switches the user

The two scripts must not move: a kubelet that keeps running through an upgrade starts them by path.

Invariants:
- A container's configuration is written to disk before it starts, and its shim outlives the
  kubelet. A restarted kubelet therefore finds all containers, running or exited, and starts none
  twice.
- A pod is deleted from the API only after all its processes have exited.
- A pod's status is derived from the pod, its containers and its probes.
"""
