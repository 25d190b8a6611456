"""Connects the sessions that a follower serves to the leader's coordinator, through one gRPC stream for each follower.

See docs/internals/decisions/028-sessions-at-followers.md.
"""
