"""Deletes old backups.

pruning.py    asks the gate about each backup that has expired
clusters.py   decides whose backups may be pruned
deletedage.py records for how long a backup has been kept only for deleted data
erasure.py    deletes backups
"""
