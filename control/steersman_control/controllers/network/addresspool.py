"""The pool of addresses that the administrator provides for LoadBalancer Services."""

from __future__ import annotations

import ipaddress
from collections.abc import Iterator
from dataclasses import dataclass

from steersman_common.network.ipfamilies import IPV4, Family, Network, canonical, family_of

MAX_ADDRESSES = 1 << 16  # the search is linear, and a larger IPv4 pool is probably a typo


@dataclass(frozen=True, slots=True)
class AddressPool:
    """Address ranges. `text` is the original setting, and each range is its first and last address as integers.

    Every usable IPv6 address is a larger integer than any IPv4 address.
    """

    text: str = ""
    ranges: tuple[tuple[int, int], ...] = ()

    def __bool__(self) -> bool:
        return bool(self.ranges)

    def __contains__(self, address: str) -> bool:
        if not canonical(address):
            return False
        number = int(ipaddress.ip_address(address))
        # As a number, ::192.0.2.1 equals 192.0.2.1.
        return any(first <= number <= last for first, last in self.of(family_of(address)).ranges)

    def of(self, family: Family) -> AddressPool:
        """Return the ranges of one family."""
        return AddressPool(
            self.text, tuple(span for span in self.ranges if (span[0] >> IPV4.bits == 0) == (family is IPV4))
        )

    def overlaps(self, network: Network) -> bool:
        return any(first <= int(network[-1]) and int(network[0]) <= last for first, last in self.ranges)

    def __iter__(self) -> Iterator[str]:
        for first, last in self.ranges:
            for number in range(first, last + 1):
                yield str(ipaddress.ip_address(number))


def parse_pool(text: str) -> AddressPool:
    """Parse a list such as `192.0.2.10-192.0.2.20,198.51.100.0/28,203.0.113.7`. Raise ValueError if it is invalid."""
    ranges: list[tuple[int, int]] = []
    for part in filter(None, (piece.strip() for piece in text.split(","))):
        first, last = _range(part)
        if ":" in part and not first >> IPV4.bits:
            raise ValueError(f"{part!r} is not a range of global or unique local IPv6 addresses")
        if any(first <= other_last and other_first <= last for other_first, other_last in ranges):
            raise ValueError(f"{part} overlaps another range: list each address only once")
        ranges.append((first, last))
    if sum(last - first + 1 for first, last in ranges if not first >> IPV4.bits) > MAX_ADDRESSES:
        raise ValueError(f"the pool has more than {MAX_ADDRESSES} addresses: use smaller ranges")
    return AddressPool(text, tuple(ranges))


def _range(part: str) -> tuple[int, int]:
    first, dash, last = part.partition("-")
    try:
        if not dash:
            network = ipaddress.ip_network(part)
            # A subnet's first address is reserved for routers.
            is_subnet = network.version == 6 and network.prefixlen <= 64
            return int(network[1 if is_subnet else 0]), int(network[-1])
        begin, end = (int(ipaddress.ip_address(address.strip())) for address in (first, last))
    except ValueError as error:
        raise ValueError(
            f"{part!r} is not an IP address or a range such as 192.0.2.10-192.0.2.20 or 198.51.100.0/28: {error}"
        ) from None
    if begin > end:
        raise ValueError(f"{part!r} ends before it begins")
    return begin, end
