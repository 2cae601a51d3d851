"""Coordination recipes, built only on keys, transactions, watches and leases.

Each recipe is written once, as `async_<name>`, against `AsyncKeyspace` and the primitives of
`async_runtime`. tools/generate_sync_client.py derives the blocking `sync_<name>` from it. Logic
without I/O is in the plain modules, which both variants share.

Users reach a recipe through a method of the client, such as `client.lock(name)`.
"""
