"""Enforces NetworkPolicies on the pods of one node, with nftables.

    peers     finds the pods that selectors and port names stand for (pure)
    ruleset   turns policies, pods and namespaces into an nftables table (pure)
    enforcer  keeps that table in the kernel

Invariants:
- An update is one transaction, and the table outlives the process.
- While any policy exists, an address of the node whose pod is not known yet is closed.
- Only a connection's first packet is judged, after Services have been translated to endpoints.
"""
