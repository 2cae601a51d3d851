"""The container runtime, which runs containers as host processes.

interface        the `Runtime` interface, this kubelet's equivalent of the CRI
process_runtime  its implementation
idle_runtime     one that runs nothing, for idle nodes
sessions         the I/O of exec and attach sessions
cgroups          CPU and memory limits
usage            measures CPU time and memory
logs             reads container logs
"""
