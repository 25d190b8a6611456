"""The settings that a cluster's hosts share. Every member keeps a copy, and gives it to the hosts that join through it."""

from __future__ import annotations

from collections.abc import Iterable
from ipaddress import ip_address
from typing import Any, Final

import msgspec

from steersman_common import strictpath
from steersman_common.network.ipfamilies import Family, canonical, family_of, host_port, is_private
from steersman_control.ca.files import PkiFolder
from steersman_control.config import networkflags
from steersman_installer.flags import Flag, Flags
from steersman_installer.host import Host, InstallError
from steersman_node.settings.listening import METRICS_FLAG

# The flags that describe one host. New hosts do not inherit them.
MEMBER_OWN: Final = frozenset(("--name", "--data-dir", "--pki-dir", "--raft-listen", "--advertise-grpc"))
AGENT_OWN: Final = frozenset(
    (
        "--name",
        "--address",
        "--server",
        "--token-file",
        "--token",
        "--ca-hash",
        "--data-dir",
        "--cgroup-parent",
        "--node-label",
        "--node-labels",
        "--node-taint",
        "--register-with-taints",
        "--provider-id",
        "--node-external-ip",
        "--node-ipv6",
    )
)
# The installer finds its files and the host's identity by these flags, so users cannot pass them through.
RESERVED: Final = frozenset(
    ("--name", "--address", "--data-dir", "--pki-dir", "--token-file", "--ca-hash", "--initial-cluster", "--join")
)
# The address plan, with the defaults of `steer-control run`. It cannot be changed later.
RANGES: Final = Flags.of(
    cluster_cidr="10.244.0.0/16", service_cidr="10.96.0.0/16", dns_ip="10.96.0.10", cluster_domain="cluster.local"
)


def address_plan(member: Flags) -> dict[str, Any]:
    """Return the ranges that a member's flags stand for, as fields of its configuration. Raises InstallError."""
    given = {
        name: member.get("--" + name.replace("_", "-"), default) for name, default in networkflags.IPV4_DEFAULTS.items()
    }
    try:
        return given | networkflags.resolve(member.get("--ip-family"), given)
    except ValueError as problem:
        raise InstallError(str(problem)) from None


def host_family(member: Flags) -> Family:
    """Return the family of the hosts' addresses. Raises InstallError."""
    return family_of(address_plan(member)["cluster_cidr"])


def with_own_listeners(inherited: Flags, address: str) -> Flags:
    """Replace another host's address in flags such as --kubelet-listen with this host's `address`.

    Without the flag, the server would listen on more interfaces than the administrator has chosen. Only the metrics,
    which have no authentication, return to their default rather than move from a private address to a public one.
    """
    flags = []
    for flag in inherited:
        listen_host, _, port = (flag.value or "").rpartition(":")
        listen_host = listen_host.strip("[]")
        if not flag.name.endswith("-listen") or not _names_one_host(listen_host):
            flags.append(flag)
        elif (
            flag.name != METRICS_FLAG or is_private(address) or not (canonical(listen_host) and is_private(listen_host))
        ):
            flags.append(Flag(flag.name, host_port(address, port)))
    return Flags(tuple(flags))


def _names_one_host(listen_host: str) -> bool:
    if ip := canonical(listen_host):
        return not (ip_address(ip).is_loopback or ip_address(ip).is_unspecified)
    is_expanded_by_systemd = "$" in listen_host or "%" in listen_host
    return listen_host not in ("", "localhost") and not is_expanded_by_systemd


def check_not_reserved(names: Iterable[str]) -> None:
    """Raises InstallError for a flag that only the installer may set."""
    if reserved := sorted(RESERVED.intersection(names)):
        hint = ": to use another disk, mount it at the data directory" if "--data-dir" in reserved else ""
        raise InstallError(f"the installer sets the server flag {reserved[0]} itself{hint}")


class Settings(msgspec.Struct, frozen=True, rename="camel"):
    """The settings that a joining host inherits.

    Attributes:
        cluster: the cluster's name and identity.
        tls_sans: the names and addresses that every member's certificate has besides its own.
    """

    cluster: str
    control_flags: list[str] = []
    node_flags: list[str] = []
    tls_sans: list[str] = []

    @classmethod
    def of(cls, cluster: str, member: Flags, agent: Flags, tls_sans: list[str]) -> Settings:
        return cls(cluster, member.without(MEMBER_OWN).words, agent.without(AGENT_OWN).words, tls_sans)

    @classmethod
    def decode(cls, content: bytes) -> Settings:
        """Parse the settings from JSON. Raises InstallError."""
        try:
            return msgspec.json.decode(content, type=cls)
        except msgspec.MsgspecError as error:
            raise InstallError(f"the cluster's settings for joining hosts are invalid: {error}") from None

    @classmethod
    def read(cls, host: Host) -> Settings | None:
        """Read the local member's copy. Raises InstallError."""
        path = PkiFolder(host.layout.pki).join_settings(control=True)
        return cls.decode(path.read_bytes()) if strictpath.exists(path) else None

    def write(self, host: Host, owner: str) -> None:
        """Write the settings for joining control hosts and for joining nodes.

        The members' flags may contain secrets, so nodes get only the flags for address ranges.
        """
        ranges = [
            str(flag)
            for flag in Flags.parse(self.control_flags)
            if flag.name in RANGES.names or flag.name == "--ip-family"
        ]
        for control, settings in ((True, self), (False, Settings(self.cluster, ranges, self.node_flags))):
            path = PkiFolder(host.layout.pki).join_settings(control=control)
            host.write(path, msgspec.json.encode(settings), mode=0o600, owner=owner)
