"""Sets up and runs the Kubernetes components of a local cluster.

Internal: not part of the public API.

companion         plans the API server process of `kvstore local up --kube`
nodes             plans the other components, for `--nodes`
leftovers         removes the containers, mounts and networks that outlive them
add_ons           creates the API objects that they need
supervisor        keeps those components running; `readiness` waits for their nodes
addresses         the IP ranges; `host_network` creates the nodes' networks from `network_rules`
host_paths        whether the nodes have their own files, and which they share
rootless          an ordinary user's subordinate IDs; `rootless_namespaces` holds and connects them
pki               the CA, certificates and keys
kubeconfig        writes kubeconfigs; `own_kubeconfig` edits the user's own
additions         what an API server runs on request; `built_in` is its controllers and nodes
controls          the client for its faults and report
envtest_programs  writes the scripts that stand in for envtest's binaries
"""
