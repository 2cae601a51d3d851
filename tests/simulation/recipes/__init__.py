"""The client's recipes on three members, under every kind of fault: `make sim-recipes`.

A seed runs all recipes in one world, each in its own namespace. Every worker uses all of them at
once, so a pause, a kill or an outage of the cluster hits each of them. The invariants are checked
against the store's own history, not against what the clients believe.
"""
