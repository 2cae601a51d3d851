"""Accounts for the load that each client causes (docs/internals/fairness.md).

- `accounting` collects the wire layer's meters, and divides the time of shared work among them.
- `ledger` keeps recent and total load by client and connection, in bounded memory.
- `costs` is the load of one of those; `prefixes` finds the key prefix that has most of it.
- `report` turns loads into the response of the RPC, and merges the responses of the members.
- `request_keys` finds the keys of a request, and `request_log` logs the slow and the large ones.
"""
