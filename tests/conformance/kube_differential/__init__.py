"""The differential run: the same generated requests to kube-apiserver and to our API server.

`python -m tests.conformance.kube_differential --help` lists the commands, and
docs/internals/kubernetes.md describes the method.
"""
