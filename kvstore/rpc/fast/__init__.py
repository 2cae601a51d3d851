"""The fast path of the KV service: common requests are validated and proposed in batches.

`kv` is the service. `requests` recognizes the requests that it can batch, and `gathered` collects
calls from many connections until the member's next loop iteration.
"""
