"""The mesh's redirects: clients are sent to this node's Envoy, and traffic from other Envoys to the Envoy of the pod's node.

    client ─► Service's address ─► proxy of its node ─► pod's address, packets with `DSCP` ─► proxy of the pod's node ─► pod

Anybody may set that DSCP value, so the receiving proxy asks for a certificate. NetworkPolicies are enforced before packets
are redirected, because the proxy runs on the host, which may reach all of its pods.
"""

from __future__ import annotations

from typing import Final

from steersman_common.network.ipfamilies import family_of, host_port
from steersman_net.kernel.ruleset import PROTOCOLS, Rules

OUTBOUND, INBOUND = 15001, 15006  # the proxy's ports, at the address of the pods' bridge
DSCP: Final = 43  # one of the numbers for local use (RFC 2474, section 6)
OWNER: Final = "the mesh"
TCP: Final = PROTOCOLS["TCP"]


def arrivals(bridge: str) -> Rules:
    """Redirect mesh traffic for this node's pods to the proxy."""
    chain = "arrivals-of-the-mesh"
    return Rules(
        {chain: (f"meta l4proto {TCP} dnat {family_of(bridge).ip} to {host_port(bridge, INBOUND)}",)},
        elements={("arrivals", f"{TCP}"): f"goto {chain}"},
    )
