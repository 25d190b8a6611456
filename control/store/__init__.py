"""The store: a multi-version key-value store of all objects at all retained revisions.

Read in this order: `interface` (what is promised), `mvcc` (the state machine), `watch`, `index` and `history` (who
looks at it), `applied_state` (these together), and the backends: `local` (in memory) and `embedded` (over Raft, with
`commands` as the log's bytes, `group_commit` and `metrics`). `snapshot` holds the format of snapshots.
"""
