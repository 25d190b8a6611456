"""Takes a host out of its cluster, and removes Steersman from it. System packages stay installed."""

from __future__ import annotations

import re
import sys
from contextlib import redirect_stdout
from pathlib import Path
from typing import Any

import click

from installer import member, units, userconfig
from installer.flags import Flags
from installer.host import FILES, Host, InstallError, run
from installer.units import AGENT, MEMBER
from steersman import Client
from steersman.cli.admin.drain import drain_node
from steersman.config import ConfigError
from steersman.errors import ApiError
from steersman.types import Node


def is_installed(host: Host) -> bool:
    layout = host.layout
    paths = (layout.unit(MEMBER), layout.unit(AGENT), layout.cluster_file, layout.pki, layout.member_data)
    return any(map(Path.exists, (*paths, layout.releases)))


def volumes(host: Host) -> list[str]:
    """The names of the local volumes on this host's disk."""
    entries = host.layout.volumes.iterdir() if host.layout.volumes.is_dir() else ()
    return sorted({entry.name.partition(".")[0] for entry in entries if entry.name != "lost+found"} - {""})


def is_last_member(host: Host, *, force: bool) -> bool:
    """Whether removing this host deletes the cluster. Raises InstallError if that would strand nodes, or is unknown."""
    flags = units.installed_flags(host.layout, MEMBER)
    if flags is None:
        return False
    name = flags.get("--name")
    try:
        with member.connect(host, _servers(host, flags)) as client:
            if any(other.name != name and other.role != other.LEARNER for other in client.members().members):
                return False
            others = [node.name for node in client.list(Node) if node.name != name]
    except (ApiError, ConfigError) as error:
        if force:
            return True
        raise InstallError(
            f"cannot reach the control plane to remove {name} from it ({error}). To uninstall anyway, add --force, and "
            f"run `steer cluster remove {name}` on another control host"
        ) from None
    if others and not force:
        raise InstallError(
            f"{name} is the last member of a cluster that still has the nodes {', '.join(others)}: uninstall them and "
            "run `steer delete node` first, or add --force to delete the cluster anyway"
        )
    return True


def _servers(host: Host, flags: Flags) -> list[str]:
    """The local member, and those that it joined through: a member that has been removed cannot answer."""
    first_start = host.layout.first_start.read_text() if host.layout.first_start.exists() else ""
    joined_through = re.findall(r"--join[= ](\S+)", first_start)
    return [member.grpc_address(flags), *(address for listed in joined_through for address in listed.split(","))]


def uninstall(host: Host, *, last_member: bool, delete_volumes: bool, force: bool, timeout_s: float) -> dict[str, Any]:
    """Raises InstallError if the host cannot leave its cluster, unless `force` is set."""
    layout = host.layout
    member_flags, agent_flags = (units.installed_flags(layout, unit) for unit in (MEMBER, AGENT))
    name = (member_flags or agent_flags or Flags()).get("--name")
    kept = [] if delete_volumes else volumes(host)
    if member_flags is not None:
        if not last_member:
            try:
                _leave(host, member_flags, timeout_s, has_agent=agent_flags is not None)
            except (ApiError, click.ClickException) as error:
                if not force:
                    raise InstallError(
                        f"{name} could not leave the cluster: {error}. Fix that, or add --force"
                    ) from None
                host.warn(
                    f"{name} could not leave the cluster: {error}. Run `steer cluster remove {name}` on a control host"
                )
        cluster = layout.cluster_file.read_text().split()[0] if layout.cluster_file.exists() else ""
        userconfig.remove(host, cluster, member.server_url(member_flags))
    elif agent_flags is not None:
        host.warn(f"a node cannot delete its own Node object: run `steer delete node {name}` on a control host")
    # The script deletes the release that this process may run from, so nothing can be imported after it.
    host.change("uninstall")
    script = (FILES / "leave.sh").read_text()
    run("sh", "-c", script, "leave.sh", layout.data, layout.etc, layout.home, "" if delete_volumes else "keep-volumes")
    return {"name": name, "clusterDeleted": last_member, "keptVolumes": kept}


def _leave(host: Host, flags: Flags, timeout_s: float, *, has_agent: bool) -> None:
    name = flags.get("--name")
    with member.connect(host, _servers(host, flags)) as client:
        members = client.members().members
        if has_agent and _has_node(client, name):
            with redirect_stdout(sys.stderr):
                client.call(lambda connected: drain_node(connected, name, timeout=timeout_s))
    with member.connect(
        host, [other.grpc_address for other in members if other.name != name and other.grpc_address]
    ) as client:
        if any(other.name == name for other in members):
            client.remove_member(name)
            host.progress(f"removed the member {name}")
            member.warn_if_even(host, sum(other.name != name and other.role != other.LEARNER for other in members))
        if has_agent and _has_node(client, name):
            client.delete(Node, name)


def _has_node(client: Client, name: str) -> bool:
    return any(node.name == name for node in client.list(Node))
