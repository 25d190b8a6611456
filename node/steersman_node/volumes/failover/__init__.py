"""Keeps the failover copies of replicated volumes (`steersman_common.volumes.failover`).

The copy's node asks the volume's node for the next snapshot, and names the one that it has. That confirms it, so neither
side keeps a connection or any other state that a restart could lose. The body is the output of `btrfs send`.

protocol.py     the request and its responses
snapshots.py    takes and deletes the snapshots of a volume on this node
sender.py       serves them, keeps them from filling the volume, and says when a copy is behind
copies.py       stores a failover copy on this node, and turns it into a volume or an orphan, or a volume into one
streams.py      applies a stream to a copy's image, within the free space of its disk
silence.py      decides what to report about a volume's node that does not answer
receiver.py     keeps this node's copies up to date

The data never passes through the control plane, and a round writes nothing to the store.

A volume and its copy are sparse, so only `du` shows their space. Deleted files free most of it within a few minutes.
While the copy's disk is full, the copy falls behind, and a failover to that node waits. A volume whose writes hang for
a minute gets the condition `Stalled`. A move to the copy's node leaves the copy on the old node.
"""
