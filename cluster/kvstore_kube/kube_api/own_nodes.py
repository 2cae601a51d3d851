"""The annotation by which kvstore's kubelets tell the API server what their nodes can do."""

NETWORK_ANNOTATION = "node.kvstore/network"
OWN_NETWORK = "own"
"""The node has a network namespace, in which its proxy enforces NetworkPolicies."""
SHARED_NETWORK = "shared"
