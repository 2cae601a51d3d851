"""Deterministic fakes of everything below a member and below the user's code.

`simulator` has the event queue, virtual time and the seeded RNG. On top of it, a member gets a
`disk`, a `peer_network` and the rest of its `host`; asyncio code gets an event `loop` and
`sockets`.
"""
