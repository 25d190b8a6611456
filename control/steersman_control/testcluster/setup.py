"""Creates the certificates, the configuration and the kubeconfig of a test cluster, all in its own directory."""

from __future__ import annotations

from pathlib import Path
from typing import Final

from steersman import kubeconfig
from steersman._testing.protocol import KUBECONFIG
from steersman.clock import Clock
from steersman.config import ClusterConfig
from steersman_control.ca import files
from steersman_control.config.member import MemberConfig

HOST: Final = "127.0.0.1"
ANY_PORT: Final = f"{HOST}:0"
MEMBER: Final = "control-1"
CONTEXT: Final = "steersman-test"
USER: Final = "kubernetes-admin"  # as in kubeadm and kind
# These ranges are reserved for documentation, so no real host has such an address.
NODE_RANGE: Final = "192.0.2.0/24"
LOAD_BALANCER_RANGE: Final = "203.0.113.0/24"
NODE_LEASE_S: Final = 4.0  # the shortest


def prepare(directory: Path, port: int, clock: Clock) -> MemberConfig:
    """Write the files of a cluster that serves REST on `port`, and return its member's configuration."""
    pki = directory / "pki"
    address = f"{HOST}:{port}"
    files.create_ca(pki, clock)
    files.create_member(pki, pki, MEMBER, (HOST, "localhost"), clock)
    files.create_user(pki, pki, USER, ("system:masters",), clock)
    client = ClusterConfig(
        name=CONTEXT,
        members=(address,),
        ca=files.PkiFolder(pki).ca_certificate,
        certificate=pki / f"{USER}.crt",
        key=pki / f"{USER}.key",
        server=f"https://{address}",
    )
    kubeconfig.write(directory / KUBECONFIG, kubeconfig.document(client))
    return MemberConfig(
        name=MEMBER,
        data_dir=directory / "data",
        pki_dir=pki,
        rest_listen=address,
        advertise_grpc=address,  # the REST port serves gRPC too, and no agent or other member needs the other ports
        grpc_listen=ANY_PORT,
        bootstrap_listen=ANY_PORT,
        raft_listen=ANY_PORT,
        snapshot_interval_s=0,
        node_lease_s=NODE_LEASE_S,
        load_balancer_addresses=LOAD_BALANCER_RANGE,
    )
