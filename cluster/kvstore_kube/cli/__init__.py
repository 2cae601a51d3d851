"""The `kvstore kube` commands, registered in the entry-point group `kvstore.commands`.

Internal: not part of the public API.

kube               the command group, which imports each command lazily
apiserver          the API server; `kube_apiserver` runs it with upstream's flags, for envtest
server_options, release_options, addition_options    the options that those two share
kube_apiserver_names    the flags and admission plugins that upstream accepts
controller_manager, scheduler, kubelet, proxy, dns    the other components
component, logs    what the components share: kubeconfig, signals, leader election, logging
path_types         the types of the options that name a file or a directory
nodes              supervises the components of a local cluster
assets             writes the envtest binaries
controls           `faults` and `report`, for tests
kubeconfigs        prints or merges a local cluster's kubeconfig
history            `history` and `diff`, which read past revisions with `object_history`

The scripts that `assets` has written run `kube_apiserver` by name, so that module must stay.
"""
