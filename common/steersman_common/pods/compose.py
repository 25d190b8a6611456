"""How to recognize the pods and other objects that `steer compose` has created, and the images that they name."""

from __future__ import annotations

import re
from typing import Final

from steersman.document import Document

COMPOSE_PROJECT: Final = "compose.steersman.io/project"  # a label
COMPOSE_SERVICE: Final = "compose.steersman.io/service"  # label of a service's pods
HOSTS_SUFFIX: Final = "-x-ports"  # of the Service behind the hosts in a service's x-ports
PLACEMENT_PREFIX: Final = "same-node-"  # of the volumes that a pod has only for its placement, and does not mount
# Annotations of a pod: its image's digest in the cluster's registry, and the hash of its template, configs and secrets.
IMAGE_DIGEST: Final = "compose.steersman.io/image"
CONFIG_HASH: Final = "compose.steersman.io/config-hash"
ENVIRONMENT_SUFFIX: Final = ".env"  # the Secret with a service's variables is named SERVICE.env.HASH
_ENVIRONMENT: Final = re.compile(r"[a-z0-9-]{1,63}\.env\.[0-9a-f]{10}")


def is_environment(secret_name: str) -> bool:
    """Whether a Secret has the variables of a service."""
    return bool(_ENVIRONMENT.fullmatch(secret_name))


def image_of(template: Document) -> tuple[str, str]:
    """Return the name in a service's pod template, and the digest that follows it or ""."""
    name, _, digest = template["spec"]["containers"][0]["image"].partition("@")
    return name, digest
