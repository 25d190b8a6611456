"""The host's resolver configuration, which the cluster's DNS forwards to."""

from __future__ import annotations

import os
import socket
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import dataclass
from ipaddress import ip_address
from typing import Final

from dnslib import RCODE, DNSError, DNSRecord

from steersman_common.checks.findings import Finding, ok, warning
from steersman_net.dns.resolvconf import DEFAULT_PATH, ResolverConfig, parse_resolv_conf
from steersman_node.checks import ports
from steersman_node.checks.system import System, exists, read_text
from steersman_node.host.listeners import Listener
from steersman_node.podspec.etcfiles import MAX_SEARCH_PATHS

CHECK: Final = "resolver"
DNS_PORT: Final = 53
QUERY_WAITS_S: Final = (1.0, 2.0)  # for the reply to each attempt
RESOLVED_STUB: Final = "127.0.0.53"
CLUSTER_SEARCH_DOMAINS: Final = 3  # in a pod, these come before the host's search domains
CONSEQUENCE: Final = "names outside the cluster do not resolve, for image pulls or in pods"


@dataclass(frozen=True, slots=True)
class Resolver:
    path: str
    config: ResolverConfig
    missing_target: str = ""  # the link's target, if the file is a dangling symbolic link
    listeners: tuple[Listener, ...] = ()  # the sockets that listen on port 53 of this machine
    failing: tuple[str, ...] = ()  # the nameservers that were asked, and gave no usable reply


def read(path: str = DEFAULT_PATH, *, query: bool = False) -> Resolver:
    """Read the configuration. No packet is sent without `query`, because a lab may have to stay offline."""
    config = parse_resolv_conf(read_text(path))
    asked = config.nameservers if query else ()
    with ThreadPoolExecutor() as pool:
        answers = list(pool.map(_answers, asked))
    target = os.path.realpath(path)
    return Resolver(
        path=path,
        config=config,
        missing_target=target if target != path and not exists(target) else "",
        listeners=tuple(ports.read({DNS_PORT}, owners=False)),
        failing=tuple(nameserver for nameserver, answer in zip(asked, answers, strict=True) if not answer),
    )


def _answers(nameserver: str) -> bool:
    """Ask for the root's nameservers, which reveals nothing. A refusal counts, because some servers refuse only that."""
    query = DNSRecord.question(".", "NS")
    with suppress(OSError):
        family, kind, _, _, address = socket.getaddrinfo(nameserver, DNS_PORT, type=socket.SOCK_DGRAM)[0]
        with socket.socket(family, kind) as client:
            client.connect(address)
            for wait_s in QUERY_WAITS_S:
                client.settimeout(wait_s)
                client.send(query.pack())
                with suppress(TimeoutError, DNSError):
                    if DNSRecord.parse(client.recv(1 << 16)).header.rcode != RCODE.SERVFAIL:
                        return True
    return False


def judge(resolver: Resolver, system: System) -> list[Finding]:
    path, nameservers = resolver.path, resolver.config.nameservers
    start_resolved = "sudo systemctl enable --now systemd-resolved"
    set_nameserver = f"sudo rm -f {path} && echo 'nameserver YOUR_DNS_SERVER' | sudo tee {path}"
    if resolver.missing_target:
        fix = start_resolved if "/systemd/resolve/" in resolver.missing_target else set_nameserver
        message = f"{path} links to {resolver.missing_target}, which does not exist: {CONSEQUENCE}"
        return [
            warning(CHECK, message, "wsl.exe --shutdown" if system.wsl and "/wsl/" in resolver.missing_target else fix)
        ]
    if not nameservers:
        return [warning(CHECK, f"{path} has no nameserver: {CONSEQUENCE}", set_nameserver)]
    if all(_is_dead(nameserver, resolver) for nameserver in nameservers):
        message = f"nothing listens on port 53 of {', '.join(nameservers)}, listed in {path}: {CONSEQUENCE}"
        return [warning(CHECK, message, start_resolved if RESOLVED_STUB in nameservers else set_nameserver)]
    if resolver.failing:
        all_fail = len(resolver.failing) == len(nameservers)
        consequence = CONSEQUENCE if all_fail else "names outside the cluster may resolve slowly"
        message = f"{', '.join(resolver.failing)}, listed in {path}, does not answer queries: {consequence}"
        if RESOLVED_STUB in resolver.failing:
            return [warning(CHECK, message, "check the nameservers that `resolvectl status` lists")]
        return [warning(CHECK, message, f"allow UDP port 53 to that nameserver, or replace it in {path}")]
    allowed = MAX_SEARCH_PATHS - CLUSTER_SEARCH_DOMAINS
    if len(resolver.config.searches) > allowed:
        message = f"{path} has {len(resolver.config.searches)} search domains, and pods get only the first {allowed}"
        return [warning(CHECK, message, f"remove search domains from {path}, or use full names in pods")]
    return [ok(CHECK, f"{path} lists {', '.join(nameservers)}")]


def _is_dead(nameserver: str, resolver: Resolver) -> bool:
    """Return whether a loopback nameserver has no listening socket.

    Docker's 127.0.0.11 is exempt, because a NAT rule redirects it to another port.
    """
    if not ip_address(nameserver).is_loopback or nameserver == "127.0.0.11":
        return False
    return not any(listener.protocol == "udp" and listener.covers(nameserver) for listener in resolver.listeners)
