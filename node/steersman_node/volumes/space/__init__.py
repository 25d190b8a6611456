"""Decides who gets a disk's free space.

room.py         limits Steersman's own writes
reservations.py allocates disk images in advance
growth.py       expands volumes
trashfiles.py   measures the space that the trash holds
trashclones.py  computes how much of it erasing would free
"""
