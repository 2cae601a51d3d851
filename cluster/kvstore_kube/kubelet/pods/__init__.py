"""Pod management: drives each pod's containers toward its spec, and reports its status.

pod_worker      one pod's sync loop
dependencies    what it needs from the node
pod_lifecycle   decides which containers to start and stop (pure)
pod_status      computes the pod's status (pure)
resizing        which resources of a running container have changed (pure)
run_supervisor  the hooks, the probes and the stop of one run of a container
probes          startup, readiness and liveness probes
hooks           postStart and preStop hooks
static_pods     reads manifest files, and maintains mirror pods
manifests       parses static pods, and builds their mirror pods (pure)
"""
