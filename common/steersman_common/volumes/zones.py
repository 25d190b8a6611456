"""The labels that tie a PersistentVolume to a zone or a region."""

from typing import Final

from steersman_common.wellknown import BETA_REGION_LABEL, BETA_ZONE_LABEL, REGION_LABEL, ZONE_LABEL

# Each label with its current name.
VOLUME_TOPOLOGY_LABELS: Final = {
    ZONE_LABEL: ZONE_LABEL,
    REGION_LABEL: REGION_LABEL,
    BETA_ZONE_LABEL: ZONE_LABEL,
    BETA_REGION_LABEL: REGION_LABEL,
}
