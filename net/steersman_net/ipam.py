"""Allocates pod addresses: a pure function of the node's pod CIDR, the pod's uid and the addresses in use.

A pod keeps its address for life. The search for a free address starts at a hash of the pod's UID. A freed address is
therefore seldom reused at once, while peers may still have connections to it. The network address, the broadcast
address and the gateway (the first host address, which the bridge has) are never allocated.
"""

from __future__ import annotations

import hashlib
import ipaddress
from collections.abc import Mapping
from dataclasses import dataclass

MAX_ADDRESSES = 1 << 16  # only the start of a larger range is used, which keeps IPv6 addresses short


@dataclass(frozen=True, slots=True)
class Allocation:
    """An address, or "" and the reason why there is none."""

    address: str
    reason: str = ""


class Ipam:
    """Allocates addresses from one node's pod CIDR.

    Raises:
        ValueError: `cidr` is not a CIDR, or too small to hold a gateway and a pod.
    """

    def __init__(self, cidr: str) -> None:
        self.network = ipaddress.ip_network(cidr)
        if self.network.num_addresses < 8:
            raise ValueError(f"the pod CIDR {cidr} is too small: use /{self.network.max_prefixlen - 3} or larger")
        self._first = int(self.network.network_address) + 2
        self.capacity = min(self.network.num_addresses, MAX_ADDRESSES) - 3
        self.gateway = gateway(cidr)

    def allocate(self, pod_uid: str, used: Mapping[str, str]) -> Allocation:
        """Choose the pod's address.

        Args:
            pod_uid: the pod's metadata.uid.
            used: address by pod uid, of every pod that holds one; addresses outside the range do no harm.
        """
        current = used.get(pod_uid)
        if current and ipaddress.ip_address(current) in self.network:
            return Allocation(current)
        taken = {int(ipaddress.ip_address(address)) for address in used.values() if address}
        start = int.from_bytes(hashlib.sha256(pod_uid.encode()).digest()[:8], "big") % self.capacity
        for step in range(self.capacity):
            candidate = self._first + (start + step) % self.capacity
            if candidate not in taken:
                return Allocation(str(type(self.network.network_address)(candidate)))
        return Allocation("", f"all {self.capacity} addresses in the node's pod CIDR {self.network} are in use")


def gateway(cidr: str) -> str:
    """Return the bridge's own address in a node's range: the first host address."""
    return str(ipaddress.ip_network(cidr).network_address + 1)
