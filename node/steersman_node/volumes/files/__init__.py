"""Operations on any directory tree or disk, which know nothing of claims.

archives.py     packs and unpacks trees with tar, with the help of the next three modules
longpaths.py    unpacks paths that are too long for the kernel
setgid.py       sets the bits that tar could not set
speciallinks.py keeps hard links between FIFOs and between devices
usage.py        measures a tree
fingerprint.py  tells whether a tree has changed
extents.py      finds the blocks that a file shares with a clone
quota.py        limits a tree's size
ownership.py    applies an fsGroup
subpath.py      resolves a path without following links, and pins it
disks.py        tells an empty directory from a missing disk
seenmounts.py   records the host's mount points for that
"""
