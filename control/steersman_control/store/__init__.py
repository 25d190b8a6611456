"""The store: a multi-version key-value store of all objects at all retained revisions.

Read in this order: `interface` (the guarantees), `mvcc` (the state machine), `watch`, `index` and `history` (its
readers), and `applied_state`, which combines them. The backends are `local` (in memory), `etcd` and `embedded` (Raft,
with `commands` and `group_commit`). `snapshot` defines the snapshot format.
"""
