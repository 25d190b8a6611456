"""Generates the files that are mounted into every container: /etc/hostname, /etc/hosts, /etc/resolv.conf. Pure.

Source: k8s.io/kubernetes/pkg/kubelet/kubelet_pods.go and network/dns.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

from steersman.types.core import Pod
from steersman_common.kubelet.hostnames import fqdn, hostname
from steersman_common.network.ipfamilies import family_of
from steersman_common.network.virtualaddresses import resolves_like_docker
from steersman_common.pods.containeroptions import HOST_GATEWAY, valid_options_of
from steersman_net.dns.resolvconf import ResolverConfig, reachable_from_pods

MAX_NAMESERVERS = 3  # glibc ignores any further nameservers
MAX_SEARCH_PATHS = 32
MAX_SEARCH_LINE = 2048  # characters
MAX_DOMAIN = 253


class PodResolvConf(NamedTuple):
    """The text of /etc/resolv.conf, and warnings about the entries that did not fit."""

    text: str
    warnings: list[str]


def hosts(pod: Pod, ip: str, cluster_domain: str, second_ip: str = "") -> str:
    """/etc/hosts of a pod with its own network."""
    lines = [
        "# Kubernetes-managed hosts file.",  # programs recognise the file by this line
        "127.0.0.1\tlocalhost",
        "::1\tlocalhost ip6-localhost ip6-loopback",
        "fe00::0\tip6-localnet",
        "fe00::0\tip6-mcastprefix",
        "fe00::1\tip6-allnodes",
        "fe00::2\tip6-allrouters",
    ]
    full = fqdn(pod, cluster_domain)
    names = f"{full}\t{hostname(pod)}" if full else hostname(pod)
    lines += [f"{address}\t{names}" for address in (ip, second_ip) if address]
    return "\n".join(lines) + "\n" + _aliases(pod)


def host_network_hosts(pod: Pod, of_host: str) -> str:
    """Return /etc/hosts for a hostNetwork pod: the host's file, followed by the pod's hostAliases."""
    return f"# Kubernetes-managed hosts file (host network).\n{of_host}{_aliases(pod)}"


def extra_hosts(pod: Pod, node_ip: str) -> str:
    """Return the lines that the pod's container options add to /etc/hosts."""
    entries = valid_options_of(pod).hosts
    return "".join(f"{node_ip if address == HOST_GATEWAY else address}\t{name}\n" for name, address in entries)


def _aliases(pod: Pod) -> str:
    lines = [f"{alias.ip}\t" + "\t".join(alias.hostnames) for alias in pod.spec.host_aliases]
    return "\n".join(("", "# Entries added by HostAliases.", *lines, "")) if lines else ""


def _unique(words: Sequence[str]) -> list[str]:
    return list(dict.fromkeys(words))


def resolv_conf(pod: Pod, dns_ip: str, cluster_domain: str, host: ResolverConfig) -> PodResolvConf:
    """/etc/resolv.conf by the pod's dnsPolicy and dnsConfig.

    A nameserver that only the host can reach, such as systemd-resolved's 127.0.0.53, is replaced by the cluster's DNS
    server, which runs on the host and forwards to it.
    """
    policy = pod.spec.dns_policy
    if policy == "ClusterFirst" and pod.spec.host_network:
        policy = "Default"
    nameservers: list[str] = []
    searches: list[str] = []
    options: dict[str, str | None] = {}
    if policy in ("ClusterFirst", "ClusterFirstWithHostNet"):
        nameservers = [dns_ip]
        searches = [f"{pod.namespace}.svc.{cluster_domain}", f"svc.{cluster_domain}", cluster_domain, *host.searches]
        # With 1, a name with a dot is tried as written first, and the DNS server knows a project's short names.
        options = {"ndots": "1" if resolves_like_docker(pod) else "5"}
    elif policy == "Default":
        nameservers, searches = list(host.nameservers), list(host.searches)
        if not pod.spec.host_network:
            nameservers = [
                address if reachable_from_pods(address, family_of(dns_ip)) else dns_ip for address in nameservers
            ]
        for option in host.options:
            name, _, value = option.partition(":")
            options[name] = value or None
    if pod.spec.dns_config is not None:
        nameservers += pod.spec.dns_config.nameservers
        searches += pod.spec.dns_config.searches
        options |= {option.name: option.value for option in pod.spec.dns_config.options}
    nameservers, searches = _unique(nameservers), _unique(searches)
    kept_nameservers = nameservers[:MAX_NAMESERVERS]
    kept_searches = _searches_within_limits(searches)
    warnings = []
    if kept_nameservers != nameservers:
        warnings.append(
            "Nameserver limits were exceeded, some nameservers have been omitted, the applied nameserver line is: "
            + " ".join(kept_nameservers)
        )
    if kept_searches != searches:
        warnings.append(
            "Search Line limits were exceeded, some search paths have been omitted, the applied search line is: "
            + " ".join(kept_searches)
        )
    lines = []
    if kept_searches:
        lines.append("search " + " ".join(kept_searches))
    lines += [f"nameserver {address}" for address in kept_nameservers]
    if options:
        lines.append("options " + " ".join(f"{name}:{value}" if value else name for name, value in options.items()))
    return PodResolvConf("\n".join(lines) + "\n", warnings)


def _searches_within_limits(searches: Sequence[str]) -> list[str]:
    kept = [domain for domain in searches[:MAX_SEARCH_PATHS] if len(domain) <= MAX_DOMAIN]
    while len(" ".join(kept)) > MAX_SEARCH_LINE:
        kept.pop()
    return kept
