"""How to recognize the pods and other objects that `steer compose` has created."""

from typing import Final

COMPOSE_PROJECT: Final = "compose.steersman.io/project"  # a label
PLACEMENT_PREFIX: Final = "same-node-"  # of the volumes that a pod has only for its placement, and does not mount
