"""The logic of `steer volume`.

`listing` compares the store with the nodes' disks, and `recovery` resolves the differences. `transfer` reads and writes
the data of volumes, and `moving` and `placement` move volumes to other nodes. `removal` checks a node before its disk
is erased. `trash` restores and erases deleted volumes. `hints` words the advice of `steersman_common.volumes.copies`.
"""
