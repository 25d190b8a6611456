"""Keeps what pods write to a host path on a lab node's own disk.

labmounts.py applies this to pods' hostPaths and hand-made volumes
labdisk.py   decides which paths are the node's own, and keeps them
labcopy.py   gives such a path its first contents
"""
