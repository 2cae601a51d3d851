"""Deterministic fakes of everything below a member and below the user's code.

Internal: not part of the public API.

`simulator` has the event queue, virtual time and the seeded RNG. On top of it, a member gets a
`disk`, a `peer_network` and the rest of its `host`; asyncio code gets an event `loop` and
`sockets`.

Blocking code gets `threads` that take turns, `locks`, a `clock`, `blocking_sockets` and `polling`.
`socket_loop` lets asyncio code use those sockets too.

`thread_library`, `asyncio_library`, `process_library` and `native_libraries` put Python's modules
and common packages on these, with `patches` that last for one run, and `references` finds what
modules have stored before it.
"""
