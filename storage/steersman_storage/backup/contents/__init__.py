"""What backups consist of, and which copies of which data they have.

catalog.py       the manifest, and finding and reading backups
layers.py        the index and the layers of an incremental copy
extraction.py    takes a copy's files out of an older layer
smallarchives.py writes and reads archives in memory
images.py        saves and restores the cluster's own images
selection.py     decides which volumes are saved, and which of them together
savedcopies.py   which copies of which data the backups have
ancestry.py      records in volumes from which copies they descend
holders.py       the claims, volumes and trash that need backups
choice.py        decides which copy of a claim is restored
newerdata.py     finds the unclaimed copies that may have more than a backup
livecopies.py    names live copies as defects, and holds a claim that gets one
expiry.py        decides which backups are too old
listing.py       the rows and the data of `steer backup list`
"""
