"""The host's resolver configuration, resolv.conf(5). It is read whenever it is needed: DHCP and VPNs rewrite it.

A pod with `dnsPolicy: Default` gets a copy, with the cluster's DNS in place of loopback nameservers.
"""

from __future__ import annotations

import ipaddress
import logging
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from steersman_common.network.ipfamilies import IPV4, IPV6, Family, family_of

log = logging.getLogger(__name__)

DEFAULT_PATH: Final = "/etc/resolv.conf"


@dataclass(frozen=True, slots=True)
class ResolverConfig:
    """The content of a resolv.conf."""

    nameservers: tuple[str, ...] = ()
    searches: tuple[str, ...] = ()
    options: tuple[str, ...] = ()


def parse_resolv_conf(text: str) -> ResolverConfig:
    """Parse as glibc does: the last `search` or `domain` line counts, and `options` lines add up."""
    nameservers: list[str] = []
    searches: tuple[str, ...] = ()
    options: list[str] = []
    for line in text.splitlines():
        match line.partition("#")[0].partition(";")[0].split():
            case ["nameserver", address, *_] if _is_address(address):
                nameservers.append(address)
            case ["search" | "domain", *domains]:
                # systemd-resolved writes "search ." for an empty list. In a pod's list, "." breaks musl's resolver.
                searches = tuple(domain.removesuffix(".") for domain in domains if domain != ".")
            case ["options", *words]:
                options += words
    return ResolverConfig(tuple(nameservers), searches, tuple(options))


def _is_address(text: str) -> bool:
    try:
        ipaddress.ip_address(text)
    except ValueError:
        return False
    return True


def reachable_from_pods(nameserver: str, family: Family = IPV4) -> bool:
    """Whether a pod of this family can use a nameserver. Pods have their own loopback and their own link."""
    address = ipaddress.ip_address(nameserver)
    if family is IPV6 and address.is_link_local:
        return False
    return family_of(nameserver) is family and not address.is_loopback and not address.is_unspecified


class ResolvConf:
    """A resolv.conf on disk. The path "" stands for an empty file, as in the kubelet's `--resolv-conf`."""

    def __init__(self, path: str = "") -> None:
        self.path = path
        self._text = ""
        self._config = ResolverConfig()
        self._readable = True

    def read(self) -> ResolverConfig:
        """The current content. While the file is missing, as when it is being replaced, the last content stays."""
        if not self.path:
            return self._config
        try:
            text = Path(self.path).read_text(encoding="utf-8", errors="replace")
        except OSError as error:
            if self._readable:
                log.warning(
                    "cannot read %s (%s): pods may not resolve names outside the cluster; "
                    "restore the file, or name another with --resolv-conf",
                    self.path,
                    error.strerror,
                )
            self._readable = False
            return self._config
        self._readable = True
        if text != self._text:
            self._text, self._config = text, parse_resolv_conf(text)
        return self._config
