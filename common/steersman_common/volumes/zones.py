"""The labels that tie a PersistentVolume to a zone or a region."""

from typing import Final

from steersman_common.labels import REGION_LABEL, ZONE_LABEL

# Each label with its current name.
VOLUME_TOPOLOGY_LABELS: Final = {
    ZONE_LABEL: ZONE_LABEL,
    REGION_LABEL: REGION_LABEL,
    "failure-domain.beta.kubernetes.io/zone": ZONE_LABEL,
    "failure-domain.beta.kubernetes.io/region": REGION_LABEL,
}
