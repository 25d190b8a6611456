"""The logic of `steer volume`.

`listing` compares the store with the nodes' disks, and `orphaned` resolves the differences. `transfer` reads and writes
the data of volumes, and `moving` and `placement` move volumes to other nodes. `removal` checks a node before its disk
is erased. `trash` restores and erases deleted volumes. `adoption` switches claims to their copies on another node, and
`companions` finds the claims that must go together. `hints` words the advice of `steersman_common.volumes.copies`.
"""
