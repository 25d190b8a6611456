"""The Node condition in which an agent reports whether it encrypts pod traffic, and publishes its public keys."""

from __future__ import annotations

from typing import Annotated, ClassVar, Final, NamedTuple

import msgspec

from steersman.types import Node
from steersman_common.nodes.conditionfields import ConditionFields

CONDITION: Final = "PodTrafficEncrypted"  # absent while the cluster does not encrypt
ENCRYPTING: Final = "WireGuard"
ROTATION_BLOCKED: Final = "KeyRotationBlocked"  # the status is still True
UNAVAILABLE: Final = "WireGuardUnavailable"  # the status is False
WIREGUARD_PORTS: Final = (8473, 8474)  # not 51820, which a VPN on the host may use

_KEY: Final = r"([A-Za-z0-9+/]{42}[AEIMQUYcgkosw048]=)"  # 32 bytes in canonical base64
_Key = Annotated[str, msgspec.Meta(pattern=rf"\A{_KEY}\Z")]


class PublicKeys(NamedTuple):
    """The public keys of a node's two WireGuard interfaces. The newer key is `keys[generation % 2]`."""

    generation: int
    keys: tuple[str, str]

    def __str__(self) -> str:
        return f"key generation {self.generation}, public keys {self.keys[0]} and {self.keys[1]}"


class PodTrafficEncrypted(ConditionFields, frozen=True):
    """A node's public keys, and the problem that blocks their rotation."""

    TYPE: ClassVar[str] = CONDITION

    generation: Annotated[int, msgspec.Meta(ge=0, lt=10**15)]
    keys: tuple[_Key, _Key]
    rotation_problem: str = ""


def published_keys(node: Node) -> PublicKeys | None:
    """Return a node's keys, or None if it has published no valid keys."""
    fields = PodTrafficEncrypted.of(node)
    return PublicKeys(fields.generation, fields.keys) if fields else None
