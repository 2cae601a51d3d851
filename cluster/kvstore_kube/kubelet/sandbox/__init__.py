"""Pod sandbox setup: everything that a pod needs before its containers start.

preparation       fetches the objects that a pod references, and coordinates the rest
pod_networks      network namespaces and veth pairs
host_ports        `hostPort` forwarding rules (pure)
dns               resolv.conf and the hosts file (pure)
volumes           volumes, as host directories
node_files        a node's own files, for `hostPath` volumes
image_volumes     volumes that show an OCI image
trust_bundles     the files of `clusterTrustBundle` sources
pod_certificates  the keys and certificates of `podCertificate` sources
images            resolves image names to local executables
security          capabilities and sysctls (pure)
container_config  a container's command, environment and mounts (pure)
isolated_config   what an OCI image adds to that
unsupported_fields  warnings about what a node does not implement (pure)
"""
