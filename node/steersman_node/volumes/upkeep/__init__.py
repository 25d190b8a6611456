"""Prepares, clones, watches and deletes this node's provisioned volumes.

preparation.py  makes a volume ready for a pod
provisioner.py  the loops that clone and delete volumes
clones.py       makes one clone
health.py       reports volumes' state, and repairs read-only ones
marginkeeper.py the loop that keeps the margins of replicated volumes
trimming.py     returns the unused space of replicated orphans
"""
