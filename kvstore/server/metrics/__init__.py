"""Prometheus metrics under etcd's names, and `/debug/vars`.

`registry` assembles `/metrics` from its own collector and those of `member`, `peers`, `rpcs` and
`constants`; `families` has their helpers, and `exposition` writes the text. All read existing
counters at scrape time. prometheus_client is slow to import, so only `expvar`, which does not
need it, is loaded at startup.
"""
