"""The node lifecycle controller.

`node_health` computes conditions, taints and eviction times; `node_lifecycle` applies them.
"""
