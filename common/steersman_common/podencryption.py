"""The Node condition in which an agent reports whether it encrypts pod traffic, and publishes its public keys."""

from __future__ import annotations

import re
from typing import Final, NamedTuple

from steersman.types import Node

CONDITION: Final = "PodTrafficEncrypted"  # absent while the cluster does not encrypt
ENCRYPTING: Final = "WireGuard"
ROTATION_BLOCKED: Final = "KeyRotationBlocked"  # the status is still True
UNAVAILABLE: Final = "WireGuardUnavailable"  # the status is False

_KEY: Final = r"([A-Za-z0-9+/]{42}[AEIMQUYcgkosw048]=)"  # 32 bytes in canonical base64
_MESSAGE: Final = re.compile(rf"key generation ([0-9]{{1,15}}), public keys {_KEY} and {_KEY}")


class PublicKeys(NamedTuple):
    """The public keys of a node's two WireGuard interfaces. The newer key is `keys[generation % 2]`."""

    generation: int
    keys: tuple[str, str]

    def __str__(self) -> str:
        return f"key generation {self.generation}, public keys {self.keys[0]} and {self.keys[1]}"


def published_keys(node: Node) -> PublicKeys | None:
    """The keys at the start of the condition's message, or None if the node has published no valid keys."""
    condition = node.condition(CONDITION)
    match = _MESSAGE.match(condition.message) if condition is not None and condition.status == "True" else None
    return PublicKeys(int(match[1]), (match[2], match[3])) if match else None
