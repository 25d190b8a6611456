"""Makes a backup.

create.py       the steps of a backup
clusterstate.py reads the control plane's state and the objects
volumesaving.py saves the volumes, with their steps and hooks
consistency.py  decides whether a volume's copy is consistent
hooks.py        runs the pods' pre-backup and post-backup hooks
incremental.py  finds the layers that a backup can build on, and stores new ones
finishing.py    stores the manifest, and checks that the new backup is whole
monitoring.py   records a backup's results in the cluster
"""
