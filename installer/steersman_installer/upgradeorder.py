"""The order of upgrades: from the previous release only, and the control plane before the nodes.

A node may not read the cluster's status, so it finds the members in the Endpoints of the Service `kubernetes`, and asks
each for /version.
"""

from __future__ import annotations

import json
import ssl
import tempfile
from collections.abc import Mapping
from contextlib import closing
from http import HTTPStatus
from http.client import HTTPException, HTTPSConnection
from pathlib import Path

from steersman.errors import ApiError
from steersman.version import VERSION
from steersman_common.cluster import versions
from steersman_common.network.ipfamilies import host_port
from steersman_common.transport.tls import client_context
from steersman_installer import agent, member, release, units
from steersman_installer.flags import Flags
from steersman_installer.host import Host, InstallError
from steersman_installer.packing import Release
from steersman_installer.units import MEMBER
from steersman_node.controlplane.credentials import Identity


def require_supported(installed: Mapping[str, str], target: str) -> None:
    """Raise InstallError if the target's version, or one of the `installed` versions by host, is too old."""
    previous = versions.PREVIOUS_RELEASE
    if versions.is_too_old(versions.Build.parse(target)):
        raise InstallError(
            f"nothing was changed, because version {VERSION} can go back only to {previous}, and not to {target}: go "
            f"back to {previous} first, and continue with that release's steer or playbooks"
        )
    outdated = []
    for name, version in installed.items():
        if versions.is_too_old(versions.Build.parse(version)):
            outdated.append(f"{name} runs version {version}")
    if outdated:
        raise InstallError(
            f"nothing was changed, because {', '.join(outdated)}. First {versions.UPGRADE_THROUGH_PREVIOUS}"
        )


def check(host: Host, directory: Path) -> None:
    """Raise InstallError if a host is too old for the release in `directory`, or this node would be ahead of a member.

    A member that does not answer causes only a warning, because the upgrade may be what repairs the connection.
    """
    current = release.in_use(host)
    if current is None:
        return
    installed = Release.read(current).version
    target = Release.read(directory).version
    if versions.Build.parse(target) <= versions.Build.parse(installed):
        return
    require_supported({"this host": installed}, target)
    if flags := units.installed_flags(host.layout, MEMBER):
        require_supported(_peer_versions(host, flags), target)
        return
    identity = agent.identity(host)
    if identity is None:
        return
    older = []
    for address, version in _member_versions(host, identity).items():
        if versions.Build.parse(version) < versions.Build.parse(target):
            older.append(f"the member at {address} has version {version}")
    if older:
        raise InstallError(
            f"this node was not upgraded to version {target}, because {', and '.join(older)}: upgrade the control "
            "hosts first"
        )


def _peer_versions(host: Host, flags: Flags) -> dict[str, str]:
    """Return the version of each member that answers this one. The upgrade's checks see only a member's and the agents'."""
    by_name = {}
    try:
        with member.connect(host, [member.grpc_address(flags)]) as client:
            peers = client.members().members
        for peer in peers:
            if peer.reachable:
                with member.connect(host, [peer.grpc_address]) as client:
                    by_name[f"the member {peer.name}"] = client.cluster_status().version
    except ApiError as error:
        host.warn(f"cannot check the versions of the other members: {error}")
    return by_name


def _member_versions(host: Host, identity: Identity) -> dict[str, str]:
    """Return the version of each member that answers, by its REST address."""
    try:
        addresses = _rest_addresses(host, identity)
    except ApiError as error:
        host.warn(f"cannot check that the control hosts were upgraded first: {error}")
        return {}
    if not addresses:
        host.warn("cannot check that the control hosts were upgraded first: the Service kubernetes has no endpoints")
    tls = _tls_context(host, identity)
    by_address = {}
    for address in addresses:
        try:
            by_address[address] = _version_at(address, tls, host.request_timeout_s)
        except (OSError, HTTPException) as error:
            host.warn(f"cannot check that the member at {address} was upgraded first: {error}")
    return by_address


def _rest_addresses(host: Host, identity: Identity) -> list[str]:
    with agent.connect(host, identity) as client:
        endpoints = client.get("endpoints", "kubernetes", "default")
    addresses = []
    for subset in endpoints.get("subsets") or ():
        for address in subset.get("addresses") or ():
            addresses.append(host_port(address["ip"], subset["ports"][0]["port"]))
    return addresses


def _tls_context(host: Host, identity: Identity) -> ssl.SSLContext:
    """Present the node's certificate, because the cluster may refuse anonymous requests."""
    tls = client_context(identity.ca.decode())
    with tempfile.NamedTemporaryFile(dir=host.layout.run) as file:  # ssl reads keys only from files
        file.write(identity.certificate + identity.key)
        file.flush()
        tls.load_cert_chain(file.name)
    return tls


def _version_at(address: str, tls: ssl.SSLContext, timeout_s: float) -> str:
    """Raises OSError or HTTPException."""
    with closing(HTTPSConnection(address, timeout=timeout_s, context=tls)) as connection:
        connection.request("GET", "/version")
        response = connection.getresponse()
        if response.status != HTTPStatus.OK:
            raise HTTPException(f"GET /version returned {response.status} {response.reason}")
        return versions.own_part(json.load(response)["gitVersion"])
