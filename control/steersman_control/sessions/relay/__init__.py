"""Connects the sessions that a follower serves to the leader's coordinator, through one gRPC stream for each follower.

See docs/internals/decisions/028-sessions-at-followers.md.

The leader assigns nodes to followers by a hash of their names, and refers an agent that asks elsewhere. An agent that
does not reach its follower within a quarter of the lease may use any member. The leader hands its own sessions to the
followers, 25 a second, except while nodes are joining, a member is down or the node has an open stream.

A follower catches up with the leader before a session begins, so an agent that changes members never sees older state.
It ends its sessions if it has had no leader for half a lease. Once it serves sessions, it continues until it restarts,
even if the cluster shrinks.
"""
