"""The peer transport: connections between members, which carry Raft's messages."""
