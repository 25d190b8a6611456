"""Takes a host out of its cluster, and removes Steersman from it. System packages stay installed.

The user's own files stay too, and IP forwarding stays on until the next reboot. Trash in kept volumes no longer
expires. A drain leaves DaemonSets' pods, whose Services lose requests until the node is NotReady or deleted. The last
control host is refused while other nodes exist.
"""

from __future__ import annotations

import sys
from collections.abc import Iterator
from contextlib import contextmanager, redirect_stdout, suppress
from enum import StrEnum, auto
from typing import Any, Final

import click
import msgspec

from steersman import Client
from steersman.config import ConfigError
from steersman.errors import ApiError
from steersman.types import Node
from steersman.v1 import cluster_pb2 as pb
from steersman_cli.commands.admin.drain import drain_node
from steersman_common import strictpath
from steersman_common.volumes import failover
from steersman_control.ca.files import PkiFolder
from steersman_control.member import record
from steersman_installer import member, services, units, userconfig
from steersman_installer.flags import Flags
from steersman_installer.host import FILES, Host, InstallError, run
from steersman_installer.units import AGENT, MEMBER
from steersman_storage.errors import OperationError


class Effect(StrEnum):
    """What an uninstall does to the cluster."""

    LEAVES = auto()
    DELETES = auto()
    UNKNOWN = auto()  # the member cannot be removed, and others may still count it as a voter


CONSEQUENCES: Final = {  # shown in the confirmation prompt
    Effect.LEAVES: "",
    Effect.DELETES: ", and delete the cluster with its objects, images and snapshots",
    Effect.UNKNOWN: ", and delete its copy of the cluster's data, which may be the last one or needed for quorum",
}


class Journal(msgspec.Struct, frozen=True):
    """The state needed to resume an uninstall after the member has stopped and its keys may have been deleted."""

    name: str
    effect: Effect
    warnings: list[str]


def _unfinished(host: Host) -> Journal | None:
    path = host.layout.uninstall_journal
    if not strictpath.exists(path) or services.is_active(MEMBER):
        return None
    return msgspec.json.decode(path.read_bytes(), type=Journal)


def is_installed(host: Host) -> bool:
    layout = host.layout
    paths = (layout.unit(MEMBER), layout.unit(AGENT), layout.cluster_file, layout.pki, layout.member_data)
    return any(map(strictpath.exists, (*paths, layout.first_start, layout.uninstall_journal, layout.releases)))


def volumes(host: Host) -> list[str]:
    """The names of the local volumes and failover copies on this host's disk. Either may be the last copy."""
    entries = host.layout.volumes.iterdir() if strictpath.is_dir(host.layout.volumes) else ()
    names = {entry.name.partition(".")[0] for entry in entries if entry.name != "lost+found"} - {""}
    for image in host.layout.volumes.glob(f".pvc-*{failover.SUFFIX}.img"):
        names.add(f"{image.name.split('.')[1]} (failover copy)")
    return sorted(names)


def effect_on_cluster(host: Host, *, force: bool) -> Effect:
    """Determine how uninstalling this host affects the cluster.

    Without `force`, raises InstallError if the control plane is unreachable, or if nodes would lose their control
    plane.
    """
    if journal := _unfinished(host):
        return journal.effect
    flags = units.installed_flags(host.layout, MEMBER)
    if flags is None:
        return Effect.LEAVES
    name = flags.get("--name")
    try:
        with _connect(host, flags) as client:
            if any(not _is_local(other, flags) and other.role != other.LEARNER for other in client.members().members):
                return Effect.LEAVES
            other_nodes = [node.name for node in client.list(Node) if node.name != name]
    except (ApiError, ConfigError) as error:
        if force:
            membership = record.read(PkiFolder(host.layout.pki), name)
            return Effect.DELETES if membership and not membership.peers else Effect.UNKNOWN
        raise InstallError(
            f"cannot reach the control plane to remove {name} from it ({error}). The cluster may need this member for "
            f"its quorum, so try `sudo systemctl start {MEMBER}` first. To delete the member's data anyway, add --force"
        ) from None
    if other_nodes and not force:
        raise InstallError(
            f"{name} is the last member of a cluster that still has the nodes {', '.join(other_nodes)}: uninstall them and "
            "run `steer delete node` first, or add --force to delete the cluster anyway"
        )
    return Effect.DELETES


def _connect(host: Host, flags: Flags) -> Client:
    """Connect to the cluster. The local member is tried last, because it may be down or already removed."""
    return member.connect(host, [*member.peers(host, flags), member.grpc_address(flags)])


def _is_local(other: pb.Member, flags: Flags) -> bool:
    """Return whether a member is on this host. The name is not enough, because a replacement host may reuse it."""
    same_address = not member.has_raft(flags) or other.raft_address == flags.get("--raft-listen")
    return other.name == flags.get("--name") and same_address


def uninstall(host: Host, effect: Effect, *, delete_volumes: bool, force: bool, timeout_s: float) -> dict[str, Any]:
    """Leave the cluster and remove Steersman. Without `force`, raises InstallError if the host cannot leave."""
    layout = host.layout
    kept = [] if delete_volumes else volumes(host)
    if journal := _unfinished(host):
        for warning in journal.warnings:
            host.warn(warning)
    else:
        journal = _leave(host, effect, timeout_s, force=force)
        # A full disk must not prevent the uninstall. Without the journal, a repeated run may need --force.
        with suppress(OSError):
            host.write(layout.uninstall_journal, msgspec.json.encode(journal))
    # The script deletes the release that this process may run from, so nothing can be imported after it.
    host.change("uninstall")
    run("sh", FILES / "leave.sh", layout.data, layout.etc, layout.home, "" if delete_volumes else "keep-volumes")
    return {
        "name": journal.name,
        "clusterDeleted": journal.effect is Effect.DELETES,
        "voterRemains": journal.effect is Effect.UNKNOWN,
        "keptVolumes": kept,
    }


def _leave(host: Host, effect: Effect, timeout_s: float, *, force: bool) -> Journal:
    """Remove the host from the cluster, and the cluster from the users' configurations."""
    layout = host.layout
    flags, agent_flags = (units.installed_flags(layout, unit) for unit in (MEMBER, AGENT))
    name = (flags or agent_flags or Flags()).get("--name")
    if flags is None:
        if agent_flags is not None:
            host.warn(f"a node cannot delete its own Node object: run `steer delete node {name}` on a control host")
        return Journal(name, effect, host.warnings)

    @contextmanager
    def attempt(failure: str, remedy: str) -> Iterator[None]:
        try:
            yield
        except (ApiError, ConfigError, click.ClickException, OperationError) as error:
            if not force:
                raise InstallError(f"{failure}: {error}. Fix that, or add --force") from None
            host.warn(f"{failure}: {error}. {remedy}")

    if effect is not Effect.DELETES:
        with attempt(f"{name} could not be drained", "Its containers are killed"), _connect(host, flags) as client:
            if _has_node(client, agent_flags):
                with redirect_stdout(sys.stderr):
                    client.call(lambda connected: drain_node(connected, name, timeout=timeout_s))
        remedy = (
            f"If the cluster has other members, they still count {name} as a voter: run `steer cluster remove {name}` "
            f"and `steer delete node {name}` on one of them. If they have no leader, see `steer cluster recover`"
        )
        effect = Effect.UNKNOWN
        with attempt(f"{name} could not leave the cluster", remedy):
            _remove_member_and_node(host, flags, agent_flags)
            effect = Effect.LEAVES
    cluster = layout.cluster_file.read_text().split()[0] if strictpath.exists(layout.cluster_file) else ""
    userconfig.remove(host, cluster, member.server_url(flags), member.local_server_url(flags))
    return Journal(name, effect, host.warnings)


def _remove_member_and_node(host: Host, flags: Flags, agent_flags: Flags | None) -> None:
    name = flags.get("--name")
    with _connect(host, flags) as client:
        members = client.members().members
    others = [other for other in members if not _is_local(other, flags)]
    addresses = [other.grpc_address for other in others if other.grpc_address]
    with member.connect(host, addresses or [member.grpc_address(flags)]) as client:
        if len(others) < len(members):
            client.remove_member(name)
            host.progress(f"removed the member {name}")
            member.warn_if_even(host, sum(other.role != other.LEARNER for other in others))
        if _has_node(client, agent_flags):
            client.delete(Node, name)


def _has_node(client: Client, agent_flags: Flags | None) -> bool:
    if agent_flags is None:
        return False
    name, address = agent_flags.get("--name"), agent_flags.get("--address")
    return any(node.name == name and node.internal_ip in (address, "") for node in client.list(Node))
