"""Rules that read a pod's spec or status. The rules for running a pod are in `kubelet`."""
