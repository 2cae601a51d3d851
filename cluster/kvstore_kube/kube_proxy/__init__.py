"""kube-proxy: routes Service addresses to their endpoints on one node.

Internal: not part of the public API.

    proxy      the sync loop, from informers to the data plane
    rules      maps each Service address to its endpoints (pure)
    ruleset    renders those rules as an nftables table (pure)
    nftables   the kernel data plane, which uses DNAT and needs privileges
    conntrack  deletes the UDP conntrack entries of removed endpoints
    relay      the userspace data plane, for unprivileged hosts

The package `network_policy` enforces NetworkPolicies from the same process.

With the relay, Services have loopback addresses, so that a socket can bind each of them.

Invariants:
- New connections go to ready endpoints, or failing that to terminating endpoints that are still
  serving. Without either, they are refused.
- A rule change never moves or closes an established connection.
"""
