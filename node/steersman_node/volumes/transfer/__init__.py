"""Sends and receives the data of local volumes, for `steer backup` and `steer volume move`.

export.py     a point-in-time copy of volumes that are in use
volumecopy.py the copy of one of them
mirror.py     copies a volume's files while its pods run, for backups and clones
inodestore.py the copies of a mirror, before they have names
inodecopy.py  copies one file safely
changes.py    finds the files that an earlier backup already has
steps.py      sends files ahead, in several copies, if the disk has no space for one copy
restore.py    a new volume that replaces the old one when it is complete
conversion.py turns an ext4 image into a directory, for a move within the node
streams.py    serves the call `Streams.Volumes` with these

Paths can have any length. The parent directories of a path over 3,000 bytes can get new modification times, and their
other files can inherit a default ACL.
"""
