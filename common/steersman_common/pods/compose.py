"""How to recognize the pods and other objects that `steer compose` has created."""

from typing import Final

COMPOSE_PROJECT: Final = "compose.steersman.io/project"  # a label
