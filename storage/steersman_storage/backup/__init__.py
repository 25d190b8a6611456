"""The implementation of `steer backup`. restic runs on the user's machine, and all data reaches it through the API.

restic.py       runs restic
rawfiles.py     reads file names and checksums without it
snapshotlist.py keeps its list of snapshots
errors.py       the errors of backups and of restic
locks.py        decides whether a lock is dead
runs.py         records our restic processes, which shows that one has ended
unlocking.py    reads locks, and removes the dead ones
catalog.py      what a backup consists of, and finding and reading backups
layers.py       the index and the layers of an incremental copy
incremental.py  finds the layers that a backup can build on, and stores new ones
extraction.py   takes a copy's files out of an older layer
smallarchives.py writes and reads archives in memory
verification.py reads backups back
repositorycheck.py checks the repository's structure, and says how to repair it
damagerecords.py records which archives of which backups are damaged
rotation.py     verifies a scheduled backup: new data, and the rest in turns
turns.py        decides which turns are due
ledger.py       records what has been verified, and when
damage.py       finds evidence of damage in restic's messages
pieces.py       gets the intact parts of a damaged archive or layer
survivors.py    finds the entries that lie outside the damaged parts
salvage.py      reads what is left of a damaged copy, and says what is lost
salvagedclaims.py marks and holds a claim that lacks files
livecopies.py   names live copies as defects, and holds a claim that gets one
savedfiles.py   lists and fetches single files of a copy
localfiles.py   writes fetched files to the local disk
savedcopies.py  which copies of which data the backups have
listing.py      the rows and the data of `steer backup list`
choice.py       decides which copy of a claim is restored
create.py       makes a backup
clusterstate.py reads the control plane's state and the objects
volumesaving.py saves the volumes, with their steps and hooks
finishing.py    stores the manifest, and checks that the new backup is whole
monitoring.py   records a backup's results in the cluster
ancestry.py     records in volumes from which copies they descend
selection.py    decides which volumes are saved, and which of them together
consistency.py  decides whether a volume's copy is consistent
hooks.py        runs the pods' pre-backup and post-backup hooks
images.py       saves and restores the cluster's own images
clusters.py     decides whose backups may be pruned
expiry.py       decides which backups are too old
pruning.py      asks the gate about each of them
holders.py      the claims, volumes and trash that need backups
deletedage.py   records for how long a backup has been kept only for deleted data
erasure.py      deletes backups
restore.py      restores the control plane's files, all volumes, a namespace or a claim
sources.py      finds the copy for a volume or claim
restoresource.py is such a copy, with its backup
claimrestore.py gives one claim its saved data, through the next three modules
restoreplan.py  decides how a volume gets a copy, or refuses
newvolumes.py   decides which PersistentVolume a new claim gets
restoreexecutor.py carries a plan out, also for a recovery
switching.py    holds claims while they are switched to restored data together
writer.py       creates saved objects, with their owners and field managers
namespacecopy.py adapts saved objects for a namespace copy, which must not act on the original
closedcopies.py closes such a copy to the outside, and opens it
helm.py         adapts the objects inside Helm's release records
noderecovery/   restores a dead node's claims on other nodes, in the leader
leaderjobs.py   the leader's child process, for scheduled backups and recoveries
sftp.py         its one connection to an SFTP server
"""
