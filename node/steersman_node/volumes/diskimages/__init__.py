"""The tools for disk images. `layouts` decides how a volume uses them.

diskimage.py   the image's file, and the space that it takes
loopdevices.py attaches an image, and decides on direct I/O
btrfs.py       the file system of a replicated volume
btrfschunks.py where that file system may write in its image
"""
