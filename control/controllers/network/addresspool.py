"""The pool of addresses that the administrator provides for LoadBalancer Services."""

from __future__ import annotations

import ipaddress
from collections.abc import Iterator
from dataclasses import dataclass

MAX_ADDRESSES = 1 << 16  # the search is linear, and a larger pool is probably a typo


@dataclass(frozen=True, slots=True)
class AddressPool:
    """IPv4 ranges. `text` is the original setting, and each range is its first and last address as integers."""

    text: str = ""
    ranges: tuple[tuple[int, int], ...] = ()

    def __bool__(self) -> bool:
        return bool(self.ranges)

    def __contains__(self, address: str) -> bool:
        try:
            number = int(ipaddress.IPv4Address(address))
        except ValueError:
            return False
        return any(first <= number <= last for first, last in self.ranges)

    def overlaps(self, network: ipaddress.IPv4Network) -> bool:
        return any(first <= int(network[-1]) and int(network[0]) <= last for first, last in self.ranges)

    def __iter__(self) -> Iterator[str]:
        for first, last in self.ranges:
            for number in range(first, last + 1):
                yield str(ipaddress.IPv4Address(number))


def parse_pool(text: str) -> AddressPool:
    """Parse a list such as `192.0.2.10-192.0.2.20,198.51.100.0/28,203.0.113.7`. Raise ValueError if it is invalid."""
    ranges: list[tuple[int, int]] = []
    for part in filter(None, (piece.strip() for piece in text.split(","))):
        first, last = _range(part)
        if any(first <= other_last and other_first <= last for other_first, other_last in ranges):
            raise ValueError(f"{part} overlaps another range: list each address only once")
        ranges.append((first, last))
    if sum(last - first + 1 for first, last in ranges) > MAX_ADDRESSES:
        raise ValueError(f"the pool has more than {MAX_ADDRESSES} addresses: use smaller ranges")
    return AddressPool(text, tuple(ranges))


def _range(part: str) -> tuple[int, int]:
    first, dash, last = part.partition("-")
    try:
        if not dash:
            network = ipaddress.IPv4Network(part)
            return int(network[0]), int(network[-1])
        begin, end = (int(ipaddress.IPv4Address(address.strip())) for address in (first, last))
    except ValueError as error:
        raise ValueError(
            f"{part!r} is not an IPv4 address or a range such as 192.0.2.10-192.0.2.20 or 198.51.100.0/28: {error}"
        ) from None
    if begin > end:
        raise ValueError(f"{part!r} ends before it begins")
    return begin, end
