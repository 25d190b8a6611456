"""Keeps claims on one node if a service needs them together.

A local volume is created on the node of the first pod that names its claim. If `app` and `db` started on different nodes, a
`backup` service that mounts the volumes of both could run nowhere. So each pod also names, without mounting them, all
claims that are connected to its own through some service. Whichever pod starts first then places them all. Services
that share a namespace count as one service.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping

from steersman_cli.compose.conversion import _groups, _nodechoice
from steersman_cli.compose.conversion._binds import ANONYMOUS
from steersman_cli.compose.conversion._podstorage import PodStorage
from steersman_cli.compose.conversion._sharing import Sharing
from steersman_cli.compose.conversion.origins import InPlace
from steersman_cli.compose.conversion.storage import Storage
from steersman_cli.compose.loading.project import Project
from steersman_common.pods.compose import PLACEMENT_PREFIX


def colocate(
    project: Project,
    storage: Storage,
    mounted: Mapping[str, PodStorage],
    sharing: Mapping[str, Sharing],
    nodes: Mapping[str, str],
) -> dict[str, str]:
    """Let each pod name the claims that must be on its node. Return why no node suits a service, by service."""
    in_place = {claim: origin.node for claim, origin in storage.origins.items() if isinstance(origin, InPlace)}
    nodes = {**in_place, **nodes}  # an existing claim may have been recovered on another node
    persistent = {
        claim["metadata"]["name"]
        for claim in storage.objects
        if claim["kind"] == "PersistentVolumeClaim" and ANONYMOUS not in claim["metadata"]["annotations"]
    }
    own = {name: _mounted_claims(pod) for name, pod in mounted.items()}
    for name, service in project.inactive.items():
        mounts = [mount for mount in service.get("volumes") or () if mount["type"] == "volume" and mount.get("source")]
        own[name] = {storage.claim_of(mount["source"]) for mount in mounts} & persistent
    of_members: dict[frozenset[str], set[str]] = {}
    for members in {part.members for part in sharing.values()}:
        of_members[members] = {claim for member in members for claim in own[member]}
    together = dict(own)
    for name, part in sharing.items():
        if not _nodechoice.is_global(project.services[name]):
            together[name] = own[name] | of_members[part.members]
    groups = _groups.connected(claims & persistent for claims in together.values())
    tieable = {name: pod for name, pod in mounted.items() if not _nodechoice.is_global(project.services[name])}
    _spread_ties(tieable, own, sharing, persistent)
    obstacles = {}
    for name, pod in mounted.items():
        if obstacle := conflict(together[name] if sharing[name].joins else own[name], nodes):
            pod.obstacles.append(obstacle)
        for claim in sorted(own[name]):
            if pod.node is not None and (nodes.get(claim) or pod.node) != pod.node:
                pod.obstacles.append(
                    f"it needs paths of node {pod.node}, but the claim {claim} is on {nodes[claim]}: "
                    "move it with `steer volume move`"
                )
        if pod.obstacles:
            obstacles[name] = "; ".join(dict.fromkeys(pod.obstacles))
        # An owner is scheduled first, so it names the claims of the services that join it.
        needed = together[name] if sharing[name].shares and not conflict(together[name], nodes) else own[name]
        unmounted = needed.union(companions(needed & persistent, groups, nodes)) - own[name]
        for number, claim in enumerate(sorted(unmounted)):
            volume = f"{PLACEMENT_PREFIX}{number}"
            pod.volumes[volume] = {"name": volume, "persistentVolumeClaim": {"claimName": claim}}
    return obstacles


def _spread_ties(
    mounted: Mapping[str, PodStorage],
    claims: Mapping[str, set[str]],
    sharing: Mapping[str, Sharing],
    persistent: set[str],
) -> None:
    """Tie a service to the node of another one with which it shares a claim or a namespace. It may start first."""
    links = []
    for name in mounted:
        links.append(
            {name, min(sharing[name].members, default=name), *(f"claim/{claim}" for claim in claims[name] & persistent)}
        )
    groups = _groups.connected(links)
    for name, node in [(name, pod.node) for name, pod in mounted.items() if pod.node is not None]:
        for other in groups[name] & mounted.keys():
            mounted[other].node = mounted[other].node or node


def _mounted_claims(pod: PodStorage) -> set[str]:
    return {
        volume["persistentVolumeClaim"]["claimName"]
        for volume in pod.volumes.values()
        if "persistentVolumeClaim" in volume
    }


def companions(own: Collection[str], groups: Mapping[str, frozenset[str]], nodes: Mapping[str, str]) -> list[str]:
    """Return the other claims that must be on the same node as a service's `own` claims.

    The result is empty if the claims are already on different nodes, because the service must still start. `nodes` maps
    claims to their nodes.
    """
    group = set(own).union(*(groups.get(claim, ()) for claim in own))
    return [] if conflict(group, nodes) else sorted(group.difference(own))


def conflict(claims: Iterable[str], nodes: Mapping[str, str]) -> str:
    """Explain why no node can mount all these claims, or return "" if there is no conflict."""
    placed = {claim: nodes[claim] for claim in sorted(claims) if nodes.get(claim)}
    if len(set(placed.values())) < 2:
        return ""
    places = ", ".join(f"{claim} on {node}" for claim, node in placed.items())
    return f"its volumes are on different nodes ({places}): bring them together with `steer volume move`"
