"""Whole servers with every feature on, and an operator who makes mistakes.

Each host runs `kvstore.server.server.run` from its command line, on a real data directory.
`runtime` replaces only time, randomness, threads and sockets. `hosts` supervises the processes, and
`site` holds what a run shares. `episodes` and `restores` are the operator, and `troubles` the
crashes and partitions meanwhile. `clients` and `strangers` send requests, and `histories` checks
what they see, and `authors` who is said to have written it. `fleets` is a second scenario,
`--founding`, without an operator.

A new feature joins with its flags in `hosts.Host.command_line`, and an episode in
`episodes.EPISODES`. A new RPC joins by itself, as one that only root may call.

`python -m tests.simulation.everything --seeds 0:200 --jobs 2`
"""
