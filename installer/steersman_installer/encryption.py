"""Keeps pod traffic between public addresses from being sent in clear text, unless the owner has chosen that.

Only a new cluster gets WireGuard by default, because a provider's firewall may block its ports. The owner's choice of
clear text is an annotation of the cluster, and no flag of a member.

With Ansible, a new cluster encrypts if any `steersman_address` is public, and every host then needs WireGuard. Upgrades
and repeated runs keep the setting. A node never falls back to clear text by itself. When the owner turns encryption
off, each node records the event `PodTrafficNotEncrypted`.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from steersman import Client
from steersman.types import Namespace, Node
from steersman_common.annotations import ALLOW_CLEAR_TEXT, allows_clear_text
from steersman_common.network import nat
from steersman_common.network.ipfamilies import is_private
from steersman_common.network.nat import Addresses
from steersman_installer import hostfacts, member, services, units
from steersman_installer.flags import Flags
from steersman_installer.host import Host, InstallError

ON: Final = "--encrypt-pod-traffic"
OFF: Final = "--no-encrypt-pod-traffic"


def default_flags(address: str) -> Flags:
    """Return the member's flags for a new cluster at this address."""
    return Flags.of(encrypt_pod_traffic=not is_private(address) and hostfacts.has_wireguard())


def check_new_node(own: Addresses, others: Iterable[Addresses]) -> None:
    """Raise InstallError if a cluster without encryption would expose a new node's pod traffic."""
    exposure = nat.clear_text([own, *others])
    if exposure and not is_private(own.internal):
        raise InstallError(
            f"{own.name} cannot become a node, and has not joined: {exposure}. To encrypt it, {nat.ENCRYPT}. To accept "
            f"clear text, run `steer cluster init {OFF}` on a control host. With Ansible, put either flag into "
            "control_flags, and run site.yml"
        )


def check_control_host(host: Host, own: Addresses, timeout_s: float) -> None:
    """Run `check_new_node` for an installed member that is to run pods too. Raises InstallError."""
    flags = units.installed_flags(host.layout, units.MEMBER)
    if flags is None or is_private(own.internal) or not services.is_active(units.MEMBER):
        return
    with member.connect(host, [member.grpc_address(flags)]) as client:
        if not allows_clear_text(services.retry(lambda: client.get(Namespace, "kube-system"), timeout_s)):
            check_new_node(own, map(Addresses.of, services.retry(lambda: client.list(Node), timeout_s)))


def allow_clear_text(host: Host, client: Client, timeout_s: float) -> None:
    """Record the owner's choice in the cluster. Raises InstallError."""
    system = services.retry(lambda: client.get(Namespace, "kube-system"), timeout_s)
    if not allows_clear_text(system) and host.change("allow pod traffic in clear text"):
        patch = {"metadata": {"annotations": {ALLOW_CLEAR_TEXT: "true"}}}
        services.retry(lambda: client.patch("namespaces", "kube-system", patch), timeout_s)
