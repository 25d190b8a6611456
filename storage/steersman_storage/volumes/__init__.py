"""The logic of `steer volume`.

listing.py      compares the store with the nodes' disks
orphaned.py     adopts and deletes orphans; `loss` lets missing data start empty, and `trash` handles deleted volumes
transfer.py     reads and writes the data of volumes
companions.py   finds the pods of claims, and the claims that must go together
placement.py    asks the scheduler where those pods could run
moveplan.py     chooses the nodes of a move, which `moving` carries out
adoption.py     switches claims to their copies on another node
rehoming.py     points a PersistentVolume to another node, through `replacement`
usage.py        checks and reschedules the pods that use a volume
removal.py      checks a node before its disk is erased
hints.py        words the advice of `steersman_common.volumes.copies`
"""
