"""Pods' volumes, and the data that this node keeps for claims. Each entry imports only from those below it.

pods/        sets up a pod's volumes, and tears them down
labpaths/    keeps a lab's host paths on the node's own disk
sources/     hostPath, local and NFS volumes, and the plug-in for a claim
csi/         the volumes of CSI drivers
upkeep/      prepares, clones, watches and deletes provisioned volumes
docker/      reads Docker's volumes and containers, for projects that move in
failover/    keeps the copies of replicated volumes
transfer/    sends and receives data, for backups and moves
copying/     copies data on this host, and stops writes meanwhile
trash/       keeps the data of deleted claims, and erases data
space/       decides who gets the disk's free space
margins/     allocates ahead inside replicated volumes
records/     where each provisioned volume is, and what is recorded about it
layouts/     how a volume's data is stored: a directory or one of three disk images
diskimages/  image files, loop devices and Btrfs
files/       operations on any directory tree or disk
plugin.py    the interface of a PersistentVolume plug-in
interface.py errors and helpers of all volume sources
locks.py     thread locks by key
"""
