"""Raft consensus: a replicated log that never loses an acknowledged entry.

Read in this order:

- `messages`: the vocabulary: entries, memberships, snapshots, what members say to each other.
- `core`: the algorithm, without I/O; with `log`, `quorum`, `tracker`, `reads`, `membership` as its parts. Its docstring
  lists what the owner must do, and in which order.
- `wal`, `snapshots`, `files`: what is on the disk, and how damage is handled.
- `transport`: what carries messages; `network`, with `peer`, `servicer`, `stream`, `channels` and `wire`, is the real one.
- `node`, with `proposals`, `barriers` and `job_thread`: the loop that drives all of it; `interface` is what the store sees.

The tests mirror the modules. `tests/unit/control/raft/transcripts` has whole conversations to read; `scripts/sim` runs
the real core and log in simulated worlds where everything fails.
"""
