"""The labels, taints, provider ID and addresses with which the agent registers its Node."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field


@dataclass(frozen=True, slots=True)
class Registration:
    """What the flags add to the Node object."""

    labels: Mapping[str, str] = field(default_factory=dict)
    taints: tuple[dict[str, str], ...] = ()
    provider_id: str = ""
    external_ip: str = ""
    ipv6: str = ""  # an address, "auto", or "" for auto in a dual-stack cluster only
