"""How a member without data finds its cluster.

`initial_cluster` discovers the initial members of a new cluster, through a discovery service or
through DNS (`srv`). `join` fetches the membership of a running cluster.
"""
