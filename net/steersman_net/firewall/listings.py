"""Reads the incoming TCP rules from the listings of ufw and firewalld, for the installer and `steer doctor`. Pure."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Iterator
from typing import Final, NamedTuple

UFW_ACTIVE: Final = "Status: active"


class PortRule(NamedTuple):
    """A rule for some ports, such as "80" or "7000-8000". `admits_everyone`: any source, on any interface."""

    ports: str
    admits_everyone: bool = False


def ufw_rules(status: str) -> Iterator[PortRule]:
    """Parse `ufw status verbose`."""
    for destination, action, source in re.findall(
        r"^([^#\n]*?) (ALLOW|DENY|REJECT|LIMIT) IN (.*)", status, re.MULTILINE
    ):
        words = destination.partition("(")[0].split()
        everyone = action in ("ALLOW", "LIMIT") and source.split()[:1] == ["Anywhere"] and " on " not in destination
        for word in words:
            if re.fullmatch(r"\d+(:\d+)?(,\d+(:\d+)?)*(/tcp)?", word):
                for ports in word.removesuffix("/tcp").replace(":", "-").split(","):
                    yield PortRule(ports, everyone and len(words) == 1)


def firewalld_zones(listing: str) -> dict[str, str]:
    """Split `firewall-cmd --list-all-zones` into the listing of each zone."""
    return dict(re.findall(r"^(\S+).*((?:\n[ \t].*)*)", listing, re.MULTILINE))


def firewalld_rules(
    listing: str, describe_service: Callable[[str], str], visited: frozenset[str] = frozenset()
) -> Iterator[PortRule]:
    """Parse the listing of a zone or a service, and of the services that it names."""
    for port in values(listing, "ports"):
        if port.endswith("/tcp"):
            yield PortRule(port.removesuffix("/tcp"), admits_everyone=True)
    for line in listing.splitlines():
        for ports in re.findall(r' port port="([^"]+)" protocol="tcp"', line):
            yield PortRule(ports, line.endswith(" accept") and " source " not in line and " destination " not in line)
    for_everyone = values(listing, "services|includes")
    services = for_everyone.union(re.findall(r' service name="([^"]+)"', listing))
    for service in services - visited:
        for rule in firewalld_rules(describe_service(service), describe_service, visited | services):
            yield PortRule(rule.ports, service in for_everyone)


def values(listing: str, key: str) -> set[str]:
    """Return the words of the lines `KEY: ...` in a listing of firewalld. `key` may have alternatives, with "|"."""
    lines = re.findall(r"^ +([\w-]+):(.*)", listing, re.MULTILINE)
    return {value for name, words in lines if name in key.split("|") for value in words.split()}


def covered(ports: Iterable[int], rules: Iterable[PortRule]) -> list[int]:
    """Return the ports that one of the rules mentions."""
    bounds = [rule.ports.split("-") for rule in rules if re.fullmatch(r"\d+(-\d+)?", rule.ports)]
    return [port for port in ports if any(int(ends[0]) <= port <= int(ends[-1]) for ends in bounds)]
