"""Tells the user where a lab's Services are, and whether this machine's browser reaches them."""

from __future__ import annotations

from steersman_control.controllers.network.addresspool import parse_pool
from steersman_lab.topology import LOCALHOST, Topology
from steersman_node.checks import system


def describe(topology: Topology) -> list[str]:
    """Return the lines for `steer lab up` and `steer lab status`."""
    pool = parse_pool(topology.balancer_pool)
    balancers = pool.text or "the nodes' addresses"
    lines = [f"Services: load balancers at {balancers}, node ports and Ingresses at {topology.node_port_address}"]
    if not pool or not all(map(topology.is_balancer, pool)):
        lines.append(
            f"This machine reaches only load balancers in {topology.balancer_addresses}. For others, use "
            "`steer port-forward`."
        )
    if system.read().hides_from_browser(topology.node_port_address):
        lines.append(
            f"WSL: a browser on Windows reaches only {LOCALHOST}. Run `steer port-forward service/NAME 8080:PORT`, and "
            f"open http://{LOCALHOST}:8080"
        )
    return lines
