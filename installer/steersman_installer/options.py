"""The options that `steer cluster init` and `join` share, and the server flags that they stand for."""

from __future__ import annotations

from collections.abc import Callable
from ipaddress import ip_network
from typing import Any, Final, NamedTuple, TypeVar

import click

from steersman_cli.framework.units import duration_option
from steersman_common.network.ipfamilies import DNS_OFFSET

Decorated = TypeVar("Decorated", bound=Callable[..., Any])


class ServerOption(NamedTuple):
    """An option that is passed on, under the same name, to the member, the agent, or both.

    An option without a metavar is a boolean flag, which has an opposite that starts with --no-.
    """

    name: str
    metavar: str
    help: str
    member: bool = False
    agent: bool = False
    multiple: bool = False

    @property
    def key(self) -> str:
        return self.name.removeprefix("--").replace("-", "_")


# Joining hosts inherit these.
CLUSTER_OPTIONS: Final = (
    ServerOption("--ip-family", "ipv4|dual|ipv6", "IP families of pods and Services.  [default: ipv4]", member=True),
    ServerOption("--cluster-cidr", "CIDR", "Range for pod IPs.  [default: 10.244.0.0/16, if free]", member=True),
    ServerOption(
        "--service-cidr", "CIDR", "Range for Service cluster IPs.  [default: 10.96.0.0/16, if free]", member=True
    ),
    ServerOption("--cluster-domain", "DOMAIN", "DNS domain of the cluster.  [default: cluster.local]", member=True),
    ServerOption(
        "--load-balancer-addresses",
        "FIRST-LAST,…",
        "Address pool for LoadBalancer Services.  [default: the nodes' addresses]",
        member=True,
    ),
    ServerOption(
        "--disable",
        "traefik,servicelb",
        "Built-in components that leave Ingresses or LoadBalancer Services to your own add-on. Repeatable.",
        member=True,
        multiple=True,
    ),
    ServerOption(
        "--api-address", "IP", "Unused address for the API, which moves between the control hosts.", member=True
    ),
    ServerOption(
        "--encrypt-pod-traffic",
        "",
        "Encrypt pod traffic between nodes with WireGuard, or allow clear text even between public addresses.  "
        "[default: a new cluster encrypts if its address is public]",
        member=True,
    ),
    ServerOption("--profile", "default|hardened", "Security defaults of the cluster.", member=True),
    ServerOption(
        "--acme-email",
        "ADDRESS",
        "Contact address that turns on automatic TLS certificates, and accepts the CA's terms of service.",
        member=True,
    ),
    ServerOption("--acme-directory", "URL", "ACME directory of the CA.  [default: Let's Encrypt]", member=True),
    ServerOption(
        "--acme-ca-file",
        "FILE",
        "CA certificates for verifying the ACME directory, on every control host.",
        member=True,
    ),
    ServerOption(
        "--registry-mirror", "HOST=URL", "Mirror of an image registry. Repeatable.", agent=True, multiple=True
    ),
)
HOST_OPTIONS: Final = (
    ServerOption("--node-label", "KEY=VALUE", "Label of this node. Repeatable.", agent=True, multiple=True),
    ServerOption("--node-taint", "KEY=VALUE:EFFECT", "Taint of this node. Repeatable.", agent=True, multiple=True),
    ServerOption(
        "--node-external-ip",
        "IP",
        "Public address of this node, if it differs from --address. The API's certificate gets it too.",
        agent=True,
    ),
    ServerOption("--node-ipv6", "IP|auto", "IPv6 address of this node, besides an IPv4 --address.", agent=True),
    ServerOption("--provider-id", "ID", "ID of this machine at its cloud provider.", agent=True),
)

timeout_option = duration_option("--timeout", default="5m", text="How long to wait for each server to be ready.")


def host_options(*server_options: ServerOption) -> Callable[[Decorated], Decorated]:
    options = [
        click.option("--name", default="", help="Name of this node and member.  [default: the host name]"),
        click.option(
            "--address",
            default="",
            metavar="IP",
            help="Address at which the other hosts reach this host. Another one moves an installed host.  "
            "[default: from the routing table]",
        ),
        click.option(
            "--agent/--no-agent", default=None, help="Whether a control host also runs pods.  [default: --agent]"
        ),
        click.option(
            "--tls-san",
            multiple=True,
            metavar="NAME",
            help="Another host name or IP address for the API's certificate, such as a public one. Repeatable.",
        ),
        *(
            click.option(option.name, metavar=option.metavar, multiple=option.multiple, help=option.help)
            if option.metavar
            else click.option(f"{option.name}/--no-{option.name.removeprefix('--')}", default=None, help=option.help)
            for option in server_options
        ),
        click.option(
            "--control-flag", multiple=True, metavar="--FLAG=VALUE", help="Any flag of `steer-control run`. Repeatable."
        ),
        click.option(
            "--node-flag", multiple=True, metavar="--FLAG=VALUE", help="Any flag of `steer-node run`. Repeatable."
        ),
        click.option(
            "--unset", multiple=True, metavar="FLAG", help="Remove a server flag that was set before. Repeatable."
        ),
        timeout_option,
    ]

    def decorate(command: Decorated) -> Decorated:
        for option in reversed(options):
            command = option(command)
        return command

    return decorate


def server_flags(given: dict[str, Any]) -> tuple[dict[str, Any], dict[str, Any]]:
    """The values of the member's and of the agent's flags, from the values of the options."""
    options = [option for option in (*CLUSTER_OPTIONS, *HOST_OPTIONS) if given.get(option.key)]
    member = {option.key: given[option.key] for option in options if option.member}
    agent = {option.key: given[option.key] for option in options if option.agent}
    if given.get("encrypt_pod_traffic") is False:
        member["no_encrypt_pod_traffic"] = True
    lacks_ipv4_range = member.get("ip_family") == "dual" and "." not in member.get("service_cidr", "")
    if "service_cidr" in member and not lacks_ipv4_range:
        try:
            member["dns_ip"] = str(ip_network(member["service_cidr"].split(",")[0])[DNS_OFFSET])
        except (ValueError, IndexError):
            pass  # the member's own validation reports it
    return member, agent
