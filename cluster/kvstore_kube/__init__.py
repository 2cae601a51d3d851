"""A Kubernetes control plane that stores its objects in kvstore.

`kube_api` defines the API types and their rules (pure), and `apiserver` serves them over HTTP. Its
clients are `controllers`, `scheduler`, `kubelet`, `kube_proxy` and `cluster_dns`, all built on
`informer`. `streaming` has the protocols of exec and port-forward. `launcher` starts the processes
of a local cluster, `cli` is `kvstore kube`, `testing` has the pytest fixtures, and `simulation`
runs controllers in virtual time. `former_name` keeps the old import name, `cluster`, working.

`kvstore` never imports this package. In the other direction, only `apiserver/storage/store.py`
imports the store's client. The remaining imports are utilities from `kvstore.base` and the store's
command-line and test tooling; a contract in pyproject.toml lists them all.
"""
