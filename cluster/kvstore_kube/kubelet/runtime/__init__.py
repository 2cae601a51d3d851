"""The container runtime, which runs containers as host processes.

    interface        the `Runtime` interface, this kubelet's equivalent of the CRI
    process_runtime  its implementation
    sessions         the I/O of exec and attach sessions
    cgroups          CPU and memory limits
    logs             reads container logs
    shim             a script: the parent process of each container
    enter            a script: runs a command in a container's namespaces
    namespaces       sets up network, UTS, IPC and mount namespaces
    privileges       drops capabilities and switches the user

The last four run without site-packages at every container start or exec, so they import little.
"""
