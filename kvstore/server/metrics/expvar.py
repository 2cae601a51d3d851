"""`/debug/vars`: process and Raft status in the format of Go's expvar."""

import resource
import sys

from kvstore.member import Member
from kvstore.raft.consensus import Role

_STATES = {Role.LEADER: "StateLeader", Role.FOLLOWER: "StateFollower"}


def variables(member: Member) -> dict[str, object]:
    """Return the variables by name, as JSON-serializable values."""
    consensus, keyspace = member.consensus, member.keyspace
    usage = resource.getrusage(resource.RUSAGE_SELF)
    files, _ = resource.getrlimit(resource.RLIMIT_NOFILE)
    return {
        "cmdline": [sys.argv[0]],  # without flags, which may reveal secrets
        "memstats": {"Sys": usage.ru_maxrss * 1024, "BackendBytes": keyspace.size_bytes},
        "file_descriptor_limit": files,
        "raft.status": {
            "id": f"{member.id:x}",
            "term": consensus.term,
            "commit": consensus.commit_index,
            "applied": keyspace.applied_index,
            "lead": f"{consensus.leader or 0:x}",
            "raftState": _STATES.get(consensus.role, "StateCandidate"),
        },
    }
