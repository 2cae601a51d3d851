"""The life of a member's process: start, founding, repair and stop.

Start with `machine`, the table of phases and events, and `loop`, which runs it. `process` carries
out the steps on real files, sockets and signals, and `probes` serves their state.

| step | decisions, without I/O | files and sockets |
|---|---|---|
| inspect, open | | `checks`, `opening`, `identity`, `commit_hint`, `directory` |
| survey | `candidate` | `founding`, `asking` |
| repair | `requester` | `repair`, `fetching`, `asking` |
| run | `history`, `standings` | `duplicates`, `place_file` |
| stop | | `handover` |
"""
