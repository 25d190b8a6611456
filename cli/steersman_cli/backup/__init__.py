"""The implementation of `steer backup`. restic runs on the user's machine, and all data reaches it through the API.

restic.py       runs restic
catalog.py      what a backup consists of, and finding, verifying and pruning backups
history.py      which copies of which data the backups have
choice.py       decides which copy of a claim is restored
create.py       makes a backup
selection.py    decides which volumes are saved, and which of them together
hooks.py        runs the pods' pre-backup and post-backup hooks
images.py       saves and restores the cluster's own images
restore.py      restores the control plane's files, all volumes, a namespace or a claim
claims.py       gives one claim its saved data
writer.py       creates saved objects, with their owners and field managers
copies.py       adapts saved objects for a namespace copy, which must not act on the original
noderecovery/   restores a dead node's claims on other nodes, in the leader
helm.py         does the same inside Helm's release records
"""
