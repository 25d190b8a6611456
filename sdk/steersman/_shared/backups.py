"""The ConfigMap in which `steer backup create` records the last complete backup, for the members' metric."""

from typing import Final

RECORD_NAMESPACE: Final = "kube-system"
RECORD_NAME: Final = "steersman-last-backup"
