"""The restic repository, without any knowledge of what a backup consists of.

restic.py       runs restic
rawfiles.py     reads file names and checksums without it
snapshotlist.py keeps its list of snapshots
errors.py       the errors of backups and of restic
damage.py       finds evidence of damage in restic's messages
locks.py        decides whether a lock is dead
runs.py         records our restic processes, which shows that one has ended
unlocking.py    reads locks, and removes the dead ones
ownership.py    keeps the owner of a local repository
room.py         keeps restic's files above the floor of a node's disk
sftp.py         the leader's one connection to an SFTP server
"""
