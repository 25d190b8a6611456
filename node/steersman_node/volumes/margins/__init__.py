"""Keeps a full disk from losing the writes of a replicated volume, whose image is sparse.

Btrfs accepts a write if it has room in its image, and learns only later that the disk has none. So the start of the
image is allocated ahead: every chunk of the file system, and a *margin* for the next chunks. If the disk cannot spare the
margin, the file system is resized down to what is allocated. A writer then gets ENOSPC at once, and loses nothing.

    0                                   top                 top + margin            the image's size
    | chunks, and any gaps between them | the next chunks   | holes                 |

Gaps are allocated too. Otherwise a resize could not keep Btrfs out of them without moving the chunks above. Space
therefore returns to the disk only from the end, after `compaction` has moved the data down.

Nothing is stored: each agent reads the state from the file system (`btrfschunks`) and from the image. `marginkeeper` is the loop.

holes.py        finds, fills and punches the holes of an image
planning.py     decides how much to allocate, and the file system's size
margin.py       carries out the plan for one image, and gives a margin back
compaction.py   frees the chunks of deleted files
unused.py       trims orphans and volumes in the trash
"""
