"""What a test and the process of its cluster (`steersman_control.testcluster`) exchange, as JSON in frames."""

from __future__ import annotations

from typing import Any, Final

import msgspec

KUBECONFIG: Final = "kubeconfig"  # the file's name in the cluster's directory
SIMULATE: Final = "steersman.io/simulate"  # on a pod or a Namespace: rules for containers
LOST: Final = "steersman.io/simulate-lost"  # on a Node, "true": it has lost power
UNSAFE_SYSCTLS: Final = "steersman.io/simulate-unsafe-sysctls"  # on a Node: as the flag --allowed-unsafe-sysctls


class Settings(msgspec.Struct, frozen=True):
    """The arguments of `local_cluster`, and the directory that the cluster may write to."""

    directory: str
    nodes: int = 1
    system_pod: bool = False
    probe_delays: bool = False


class Call(msgspec.Struct, frozen=True):
    number: int
    name: str
    arguments: dict[str, Any]


class Reply(msgspec.Struct, frozen=True):
    """The answer to a call. Number 0 says that the cluster has started."""

    number: int
    result: Any = None
    error: bytes | None = None  # a Status message
