"""Tracks which pod has which address of the node's pod CIDR. `steersman_net.ipam` chooses the addresses."""

from __future__ import annotations

from ipaddress import ip_address

from steersman_net.ipam import Ipam
from steersman_node.pods.host import NoAddressError


class AddressBook:
    """Addresses by pod uid. A restarted agent fills it from its records before it starts any pod."""

    def __init__(self) -> None:
        self._ranges: list[Ipam] = []
        self._used: dict[str, tuple[str, str]] = {}

    def serve(self, *cidrs: str) -> None:
        """Set the node's pod CIDR of each family. Raises ValueError if one is not usable."""
        self._ranges = list(map(Ipam, cidrs))

    def adopt(self, uid: str, address: str, second_address: str = "") -> None:
        """Record the addresses of an existing pod."""
        self._used[uid] = address, second_address

    def allocate(self, uid: str) -> tuple[str, str]:
        if not self._ranges:
            raise NoAddressError("the node has not been assigned a pod CIDR yet")
        addresses = []
        for index, ipam in enumerate(self._ranges):
            allocation = ipam.allocate(uid, {pod: used[index] for pod, used in self._used.items()})
            if not allocation.address:
                raise NoAddressError(allocation.reason)
            addresses.append(allocation.address)
        self.adopt(uid, *addresses)
        return self._used[uid]

    def is_outside(self, address: str) -> bool:
        """Return whether the node's pod CIDR of the address's family is known, and does not contain the address."""
        parsed = ip_address(address)
        return any(parsed.version == ipam.network.version and parsed not in ipam.network for ipam in self._ranges)

    def get(self, uid: str) -> tuple[str, ...]:
        """Return the addresses of a pod."""
        return tuple(filter(None, self._used.get(uid, ())))

    def release(self, uid: str) -> None:
        self._used.pop(uid, None)
