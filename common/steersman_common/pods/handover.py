"""How a silent node's pod hands over to a replacement that has no readiness probe. Pure.

Such a replacement is Ready as soon as its process runs, as under the kubelet. That does not show that it can serve, so:

1. The ReplicaSet marks it with the annotation `REPLACEMENT`.
2. Its agent reports the ports that it has opened, in the condition `STARTING`
(`node/steersman_node/pods/openports.py`). The condition
   ends when all the expected ports are open, or `LIMIT_S` after the containers have started.
3. Meanwhile, Services send it only the traffic of its open ports, and the ReplicaSet keeps the superseded pod.

The expected ports are those of the pod's Services, or else of its containers. If none is named, the condition lasts for
`LIMIT_S`. A Service without ports, as in Compose, switches when any port opens.

If the silent node is dead, nothing is delayed: each port gets traffic as soon as it can accept any.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from steersman.types import Pod
from steersman_common.pods.compose import COMPOSE_PROJECT

REPLACEMENT: Final = "steersman.io/replacement-pod"  # "true" on a pod that was created while another was superseded
STARTING: Final = "steersman.io/Starting"  # pod condition. Its reason lists the open ports, as in "TCP:80,UDP:53".
NO_PORT: Final = "NoOpenPort"
LIMIT_S: Final = 60
PROTOCOLS: Final = ("TCP", "UDP")  # the agent cannot see other sockets


def port_key(protocol: str, number: int) -> str:
    return f"{protocol}:{number}"


def is_needed(pod: Pod) -> bool:
    """Whether a pod's agent must report its ports. A Compose service gets traffic before its health check passes."""
    if pod.metadata.annotations.get(REPLACEMENT) != "true":
        return False
    if pod.spec.runtime_class_name:  # a sandbox such as gVisor hides its sockets from the node
        return False
    lacks_probe = any(container.readiness_probe is None for container in pod.spec.containers)
    return lacks_probe or COMPOSE_PROJECT in pod.metadata.labels


def reason_for(ports: Iterable[str]) -> str:
    return ",".join(ports) or NO_PORT


def open_ports(pod: Pod) -> frozenset[str] | None:
    """Return the `port_key` of each open port of a starting replacement, or None for any other pod."""
    condition = pod.condition(STARTING)
    if condition is None:
        return None
    return frozenset(condition.reason.split(",")) - {NO_PORT}


def is_starting(pod: Pod) -> bool:
    return pod.condition(STARTING) is not None
