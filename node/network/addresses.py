"""Tracks which pod has which address of the node's pod CIDR. `net.ipam` chooses the addresses."""

from __future__ import annotations

from net.ipam import Ipam
from node.pods.host import NoAddressError


class AddressBook:
    """Addresses by pod uid. A restarted agent fills it from its records before it starts any pod."""

    def __init__(self) -> None:
        self._ipam: Ipam | None = None
        self._used: dict[str, str] = {}

    def serve(self, cidr: str) -> None:
        """Set the node's pod CIDR. Raises ValueError if it is not usable."""
        self._ipam = Ipam(cidr)

    def adopt(self, uid: str, address: str) -> None:
        """Record the address of an existing pod."""
        self._used[uid] = address

    def allocate(self, uid: str) -> str:
        if self._ipam is None:
            raise NoAddressError("the node has not been assigned a pod CIDR yet")
        allocation = self._ipam.allocate(uid, self._used)
        if not allocation.address:
            raise NoAddressError(allocation.reason)
        self._used[uid] = allocation.address
        return allocation.address

    def get(self, uid: str) -> str:
        """Return the address of a pod, or ""."""
        return self._used.get(uid, "")

    def release(self, uid: str) -> None:
        self._used.pop(uid, None)
