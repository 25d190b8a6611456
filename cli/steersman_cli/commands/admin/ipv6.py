"""`cluster enable-ipv6`: makes a running IPv4 cluster dual stack.

Nothing is changed if a node is disconnected, has no IPv6 in its kernel, uses a proxy mode other than nftables, or has a
pod MTU below 1280.
"""

from __future__ import annotations

import asyncio
from typing import Final

import click

from steersman.client import AsyncClient
from steersman.clock import SystemClock
from steersman.types import Node
from steersman.v1 import cluster_pb2 as pb
from steersman_cli.framework.confirmation import confirm, yes_option
from steersman_cli.framework.output import DATA_FORMATS, format_option, print_data, print_line, print_rows
from steersman_cli.framework.session import Session
from steersman_cli.framework.units import duration_option
from steersman_common.network.ipfamilies import IPV6, IPV6_POD_RANGE, IPV6_SERVICE_RANGE, is_routed
from steersman_common.text.shell import shell_command

EXPOSURE: Final = (
    "Ingresses, Gateways and the host ports of new pods will be open at the nodes' IPv6 addresses. Those addresses "
    "are often public, even if the nodes' IPv4 addresses are behind NAT. The agents reconnect, which ends open "
    "exec, logs and port-forward sessions."
)
POLL_S: Final = 0.5
REPORT_S: Final = 5.0  # how long agents get to report an address or a failure after they have received their ranges


@click.command(name="enable-ipv6")
@click.option("--cluster-cidr", default="", metavar="CIDR", help=f"IPv6 range for pods.  [default: {IPV6_POD_RANGE}]")
@click.option(
    "--service-cidr", default="", metavar="CIDR", help=f"IPv6 range for Services.  [default: {IPV6_SERVICE_RANGE}]"
)
@duration_option("--wait", default="2m", text="How long to wait for the nodes.")
@yes_option()
@format_option
@click.pass_obj
def enable_ipv6(session: Session, cluster_cidr: str, service_cidr: str, wait: float, yes: bool, output: str) -> None:
    """Make a running IPv4 cluster dual stack. This cannot be undone.

    Running pods and existing Services are not changed. New pods also get an IPv6 address, and Services get one with
    ipFamilyPolicy. Pods in a private range are masqueraded. A public range must be routed to the nodes.

    \b
    Examples:
      steer cluster enable-ipv6
      steer cluster enable-ipv6 --cluster-cidr fd12:3456:789a::/48
    """
    click.echo(EXPOSURE, err=True)
    confirm("Enable IPv6? This cannot be undone.", yes=yes)

    def say(text: str) -> None:
        print_line(text, err=output in DATA_FORMATS)

    async def work(client: AsyncClient) -> tuple[pb.Ipv6Ranges, list[Node]]:
        request = pb.Ipv6Ranges(cluster_cidr=cluster_cidr, service_cidr=service_cidr)
        ranges: pb.Ipv6Ranges = await client.transport.unary("Cluster", "EnableIpv6", request, timeout=session.timeout)
        say(f"IPv6 is enabled, with {ranges.cluster_cidr} for pods and {ranges.service_cidr} for Services.")
        say("Waiting for the nodes.")
        return ranges, await _wait_for_nodes(client, wait)

    ranges, nodes = session.run(work)
    rows = [[node.name, IPV6.first(node.spec.pod_cidrs), IPV6.first(node.internal_ips)] for node in nodes]
    if output in DATA_FORMATS:
        entries = [dict(zip(("name", "podCIDR", "address"), row, strict=True)) for row in rows]
        print_data(output, {"clusterCIDR": ranges.cluster_cidr, "serviceCIDR": ranges.service_cidr, "nodes": entries})
    else:
        print_rows([["NODE", "POD-CIDR", "ADDRESS"], *([cell or "<none>" for cell in row] for row in rows)])
    if pending := [node.name for node in nodes if not _is_done(node)]:
        raise click.ClickException(
            f"{len(pending)} of {len(nodes)} nodes are not ready with IPv6: run "
            f"`{shell_command('steer why node/{}', pending[0])}`"
        )
    if not all(IPV6.first(node.internal_ips) for node in nodes):
        say("On a node without an IPv6 address, pods can use IPv6 only inside the cluster.")
    if is_routed(ranges.cluster_cidr):
        say("The pod range is public, so it is not masqueraded. Route each POD-CIDR to its node's ADDRESS.")
    say("Running pods get their IPv6 address when they are recreated, for example by `steer rollout restart`.")


def _is_done(node: Node) -> bool:
    return node.ready and bool(IPV6.first(node.spec.pod_cidrs))


async def _wait_for_nodes(client: AsyncClient, wait_s: float) -> list[Node]:
    clock = SystemClock()
    began = pending_at = clock.monotonic()
    while True:
        nodes, now = list(await client.list(Node)), clock.monotonic()
        if not all(map(_is_done, nodes)):
            pending_at = now
        if now - pending_at >= REPORT_S or now - began >= wait_s:
            return nodes
        await asyncio.sleep(POLL_S)
