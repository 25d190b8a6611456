"""The volume sources that the agent serves itself. `csi` has the others.

claims.py       finds the plug-in for a claim or an inline volume
local.py        the plug-in for local PersistentVolumes
devicegrowth.py expands the file system on a hand-made volume's device
handmade.py     protects provisioned data that a user has taken over
hostpath.py     files and directories of the host
nfs.py          the plug-in for NFS
podmounts.py    per-pod mounts of the plug-ins
"""
