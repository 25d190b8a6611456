"""Sets up a pod's volumes, keeps them up to date, and tears them down.

volumes.py        combines all volume sources
served.py         tracks the plug-in volumes of running pods
poddirectories.py emptyDirs, and the directories of volumes that come from the API
atomicwriter.py   updates the files of such a volume
mountpoints.py    creates the mount points that are nested in one
startpins.py      pins a hostPath's subPath while its container starts
kubeletpaths.py   shows volumes at the kubelet's paths
"""
