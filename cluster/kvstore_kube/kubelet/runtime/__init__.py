"""The container runtime.

interface        the `Runtime` interface, this kubelet's equivalent of the CRI
process_runtime  runs containers as host processes
runc_runtime     extends it to run OCI images with runc
oci_spec         runc's configuration (pure)
pause            holds the PID namespace that a pod's containers share
idle_runtime     one that runs nothing, for idle nodes
sessions         the I/O of exec and attach sessions
cgroups          CPU and memory limits
usage            measures CPU time and memory
logs             reads container logs
"""
