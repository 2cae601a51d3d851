"""Watches: delivers every matching change to each watcher, in order, without blocking writes.

Internal: not part of the public API.

A watcher is *synced* (it has been offered every revision up to the hub's), *behind* (it replays
history until it is synced; etcd calls this unsynced) or *future* (its start revision does not exist
yet). New changes go to synced watchers only. They are indexed by key range, so watchers of other
keys cost nothing.

Invariants (named as in the checker):

- Atomic: all of a watcher's events of one revision are in one response, unless it is fragmented.
- Ordered, Unique, Reliable: a watcher that is behind has been sent everything below its
  `next_revision`, and nothing else. It gets the last slice of history and becomes synced in one
  step, at one revision.
- Bookmarkable: a stream has one queue, so a progress response follows the events that it covers.
  It reports `hub.revision`, which advances only after a whole batch has been offered.
- Slow clients block nothing: a stream with too many unsent bytes gets no more events. Its watchers
  fall behind, and resume at their `next_revision` when it drains.
- Compaction does not notify the hub: each replay checks the compact revision first.

Revisions that are published together share one response per watcher, with the last of them in its
header. etcd sends one response per revision; either way clients see whole revisions in order.

This package owns the watchers and their positions; queued bytes belong to each stream's sink.
Reading order: `interfaces`, `encoding`, `range_index`, `stream`, `progress`, `catch_up`, `hub`.
"""

from kvstore.watch.hub import WatchHub
from kvstore.watch.interfaces import Change, History, Sink, Wanted
from kvstore.watch.stream import WatchSpec, WatchStream

__all__ = ["Change", "History", "Sink", "Wanted", "WatchHub", "WatchSpec", "WatchStream"]
