"""Restores objects and data from backups.

restore.py         restores the control plane's files, all volumes, a namespace or a claim
sources.py         finds the copy for a volume or claim
restoresource.py   is such a copy, with its backup
claimrestore.py    gives one claim its saved data, through the next five modules
destinations.py    chooses the nodes for new volumes
comparison.py      compares a volume's files with a copy
restoreplan.py     decides how a volume gets a copy, or refuses
newvolumes.py      decides which PersistentVolume a new claim gets
restoreexecutor.py carries a plan out, also for a recovery
switching.py       holds claims while they are switched to restored data together
writer.py          creates saved objects, with their owners and field managers
namespacecopy.py   adapts saved objects for a namespace copy, which must not act on the original
closedcopies.py    closes such a copy to the outside, and opens it
helm.py            adapts the objects inside Helm's release records
"""
