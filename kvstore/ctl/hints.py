"""Suggested fixes for errors. Printed only at a terminal, so scripts see etcdctl's output."""

HINTS = {
    "connection refused": (
        "nothing is listening there. Check that the member is running and --endpoints is "
        "correct. `kvstore local up` starts a cluster on this machine."
    ),
    "the server closed the connection": (
        "the server may require TLS. Use an https:// endpoint, and pass --cert and --key if it "
        "requires a client certificate."
    ),
    "certificate verify failed": (
        "pass --cacert with the CA that signed the server's certificate."
    ),
    "certificate required": "the server requires a client certificate: pass --cert and --key.",
    "(EOF)": "the server may not use TLS. If so, use an http:// endpoint.",
    "Handshake read failed": ("the server may not use TLS. If so, use an http:// endpoint."),
    "[SSL: ": "the server may not use TLS. If so, use an http:// endpoint.",
    "i/o timeout": (
        "no response. Check for a firewall or a stalled member, or run `kvstore doctor`."
    ),
    "Deadline Exceeded": (
        "the member did not respond in time: the cluster may have no leader or be overloaded. "
        "Run `kvstore doctor`, or raise --command-timeout."
    ),
    "request timed out": "the cluster has probably lost its quorum: run `kvstore doctor`.",
    "no leader": "the cluster has probably lost its quorum: run `kvstore doctor`.",
    "user name is empty": "authentication is enabled: pass --user NAME:PASSWORD.",
    "permission denied": "as root, `kvstorectl user get NAME --detail` shows a user's permissions.",
    "database space exceeded": (
        "delete unneeded keys, compact old revisions, then run `kvstorectl alarm disarm`."
    ),
    "corrupt cluster": "`kvstorectl alarm list` shows which member to replace.",
    "revision has been compacted": (
        "the history starts at the last compaction: read without --rev, and watch from there."
    ),
    "not enough started members": "start the most recently added member, then retry.",
    "kvstorepb.ReadReplicas": "this server has no read replicas: it is etcd, or an older release.",
    "rpc not supported for learner": "use a voting member's endpoint, or promote this learner.",
}
"""Hints by error message substring. The first match wins."""


_REASON = "last error: "
"""Precedes the cause of a connection failure, which etcdctl's error message omits."""


def hint_for(error: str) -> str:
    """Return the hint for an error message; empty if there is none."""
    known = error.lower().replace("_", " ")  # OpenSSL writes CERTIFICATE_VERIFY_FAILED
    hint = next((hint for part, hint in HINTS.items() if part.lower() in known), "")
    reason = error.partition(_REASON)[2]
    return f"{reason}: {hint}" if hint and reason else hint or reason
