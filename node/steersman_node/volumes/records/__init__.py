"""Where this node's provisioned volumes are, and what is recorded about them.

provisioned.py a volume's path, layout and description, and whether its data exists
shared.py      the volumes of the class `shared`
inventory.py   lists the volumes on the disks, including orphaned ones
lineage.py     records from which copies the data descends
pathusers.py   lists the volumes and pods that refer to a path
replaced.py    keeps the data that a restore replaces
staging.py     temporary volumes beside the real ones
deletion.py    deletes files, for `staging` and `trash.erasure` alone
"""
