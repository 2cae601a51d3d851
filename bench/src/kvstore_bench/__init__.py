"""`kvstore bench`: compares kvstore with a real etcd on the same machine and disk.

Internal: not part of the public API.

A run starts one cluster of each. It measures every *cell* (a workload at one level, usually the
number of requests in flight) on both, in several rounds of alternating order. Absolute throughput
varies with the machine's load, so the results to read are the median ratio and the CPU time per
operation, summed over all members.

The load is either a closed loop (a fixed number of requests in flight) or an open loop (a fixed
arrival rate).

* `workload` loads `workloads/*.toml`. `records` generates realistic keys and values; `updates` and
  `paging` generate requests that depend on earlier responses.
* `drivers` has the load generators, which know nothing of workloads.
* `reference` finds etcd, `members` runs a cluster, `usage` reads its resource usage, and `machine`
  describes the host. `programs` finds other builds of kvstored.
* `measurement` measures one cell on one cluster, and `runner` all cells in rounds.
* `report` writes JSON lines and the table; `results` reads and compares runs; `latencies` merges
  their histograms.
* `production` measures each store alone, under a load that resembles production.
* `failover` measures the pauses and errors of clients while members fail.
* `shapes` measures the CPU time of single requests, most of which touch many keys.
* `cli` is the command, registered through the `kvstore.commands` entry point; `commands` has what
  its subcommands share.
"""
