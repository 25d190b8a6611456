"""Raft consensus: a replicated log that never loses an acknowledged entry.

Read in this order:

- `messages`: the data types: entries, memberships, snapshots and messages.
- `core`: the algorithm, without I/O. Its parts are `log`, `quorum`, `tracker`, `reads` and `membership`. Its docstring
  lists the caller's duties and their order.
- `wal`, `snapshots`, `files`: the on-disk format and the handling of corruption.
- `transport`: the transport interface. `network` implements it with `peer`, `servicer`, `stream`, `channels` and `wire`.
- `node`: the main loop, with `proposals`, `barriers` and `job_thread`. `interface` defines its API for the store.

The tests mirror the modules. `tests/unit/control/raft/transcripts` has whole conversations to read; `tests/sim` runs
the real core and log in simulated worlds where everything fails.
"""
