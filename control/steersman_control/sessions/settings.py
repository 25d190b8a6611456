"""The settings that the leader sends to agents. They come from flags of `steer-control run`."""

from __future__ import annotations

from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class SessionSettings:
    """The settings of node sessions, most of which are announced to each agent.

    Attributes:
    lease_s: the minimum node lease (see `lease`). This long after its last acknowledged heartbeat, a node counts as
        lost and its agent stops the fenced pods.
    heartbeat_s: the interval between heartbeats. Ordinary delays would expire a lease shorter than four intervals.
    ca_pem: the trusted CAs. An agent whose CAs differ renews its certificates.
    confine_by_default: pods that name no seccomp or AppArmor profile get the default one.
    allowed_sources: the CIDRs that may send into the pod network besides the nodes.
    key_rotation_s: the age at which a node replaces its WireGuard key.
    followers_from: the number of nodes from which this member serves sessions while it is a follower.
    cluster_uid: see `identity`. The leader sets it from the store.
    """

    lease_s: float = 8.0
    heartbeat_s: float = 1.0
    cluster_cidr: str = "10.244.0.0/16"
    service_cidr: str = "10.96.0.0/16"
    dns_ip: str = "10.96.0.10"
    cluster_domain: str = "cluster.local"
    ca_pem: bytes = b""
    confine_by_default: bool = False
    allowed_sources: tuple[str, ...] = ()
    encrypt_pod_traffic: bool = False
    key_rotation_s: float = 86400.0
    followers_from: int = 100
    cluster_uid: str = ""
