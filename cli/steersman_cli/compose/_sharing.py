"""Converts services that run in another service's network, IPC or PID namespace, as with `network_mode: service:vpn`.

Each service keeps its own pod, so that it starts, stops and is replaced alone, as with Docker. Pod affinity puts the
pods on one node, whose agent starts the container in the namespace of its *owner* (`node/pods/sharing.py`). A pod that
joins a network has none of its own, and a NetworkPolicy isolates it in a cluster that ignores the container options.
"""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import dataclass, field
from typing import Final

from steersman.document import Document
from steersman_cli.compose._claims import PROJECT, SERVICE
from steersman_cli.compose._keytable import NAMESPACE_KEYS
from steersman_cli.compose.notes import Notes
from steersman_cli.compose.project import Project
from steersman_common.pods.containeroptions import Join, NamespaceKind
from steersman_common.pods.sysctls import IPC_PREFIXES
from steersman_common.text.shell import shell_command

GROUP: Final = "compose.steersman.io/group"  # label of the pods that must be on one node: the name of one owner
_HOSTNAME: Final = "kubernetes.io/hostname"
# The keys and sysctls that configure a namespace, and so belong to its owner. Docker refuses most of them too.
_OWNERS_KEYS: Final = {
    "network": ("ports", "hostname", "dns", "dns_opt", "dns_search", "extra_hosts"),
    "ipc": ("shm_size",),
    "pid": (),
}
_OWNERS_SYSCTLS: Final = {"network": ("net.",), "ipc": IPC_PREFIXES, "pid": ()}


@dataclass(frozen=True, slots=True)
class Sharing:
    """A service's part in shared namespaces.

    Attributes:
        joins: the owner of each namespace that it joins.
        shares: its namespaces that other services join.
        members: the services that must be on its node, including itself. It is empty if nothing is shared.
        group: the value of its label GROUP.
    """

    joins: dict[NamespaceKind, Join] = field(default_factory=dict)
    shares: tuple[NamespaceKind, ...] = ()
    members: frozenset[str] = frozenset()
    group: str = ""


def plan(project: Project) -> dict[str, Sharing]:
    """Return each service's part. Inactive services count too, so that enabling a profile does not replace an owner."""
    owners = {name: _joined_owners(project, name) for name in project.all_services}
    groups: list[set[str]] = []
    for name, by_kind in owners.items():
        if by_kind:
            members = {name, *by_kind.values()}
            connected = [group for group in groups if group & members]
            groups = [group for group in groups if group not in connected] + [members.union(*connected)]
    shared = {(owner, kind) for by_kind in owners.values() for kind, owner in by_kind.items()}
    plans = {}
    for name in project.services:
        members = next((group for group in groups if name in group), set())
        plans[name] = Sharing(
            {kind: _join(project, name, owner) for kind, owner in owners[name].items()},
            tuple(kind for kind in NAMESPACE_KEYS if (name, kind) in shared),
            frozenset(members),
            min((owner for owner, _ in shared if owner in members), default=""),
        )
    return plans


def _final_owner(project: Project, name: str, kind: NamespaceKind) -> str:
    """Follow a chain of services to the one that has a namespace of its own, or the host's."""
    for _ in project.all_services:  # inactive services may form a cycle
        name = project.owners(name).get(kind, name)
    return name


def _joined_owners(project: Project, name: str) -> dict[NamespaceKind, str]:
    owners = {kind: _final_owner(project, name, kind) for kind in project.owners(name)}
    return {kind: owner for kind, owner in owners.items() if not _is_hosts(project, owner, kind)}


def _is_hosts(project: Project, name: str, kind: NamespaceKind) -> bool:
    return project.all_services[name].get(NAMESPACE_KEYS[kind]) == "host"


def _join(project: Project, name: str, owner: str) -> Join:
    condition = project.dependencies(name).get(owner, {}).get("condition")
    return Join({PROJECT: project.name, SERVICE: owner}, healthy=condition == "service_healthy")


def missing_owner(project: Project, starting: Collection[str], running: Collection[str]) -> str:
    """Explain that a service needs the namespace of a service that neither runs nor is starting, or return ""."""
    for name in starting:
        for kind, owner in project.owners(name).items():
            if owner not in starting and owner not in running:
                command = shell_command("steer compose up --detach {} {}", owner, name)
                return f"service {name} shares the {kind} namespace of {owner}, which is not running: run `{command}`"
    return ""


def definition(project: Project, name: str, sharing: Sharing, notes: Notes) -> Document:
    """Return the keys that describe a service's own pod, without the namespaces that it joins."""
    service = dict(project.services[name])
    for kind in project.owners(name):
        key, owner = NAMESPACE_KEYS[kind], _final_owner(project, name, kind)
        if kind not in sharing.joins:
            service[key] = "host"
            continue
        service[key] = "none" if kind == "network" else ""
        reason = f"the service shares the {kind} namespace of {owner}: move this to that service"
        for owners_key in _OWNERS_KEYS[kind]:
            if service.pop(owners_key, None):
                notes.leave_out(reason, owners_key, unsafe=True)
        service["sysctls"] = dict(service.get("sysctls") or {})
        for sysctl in [sysctl for sysctl in service["sysctls"] if sysctl.startswith(_OWNERS_SYSCTLS[kind])]:
            notes.leave_out(reason, "sysctls", sysctl, unsafe=True)
            del service["sysctls"][sysctl]
    if sharing.shares and (constraints := _constraints(project, sharing)):
        deploy = service.get("deploy") or {}
        service["deploy"] = deploy | {"placement": (deploy.get("placement") or {}) | {"constraints": constraints}}
    return service


def _constraints(project: Project, sharing: Sharing) -> list[str]:
    """The placement constraints of all members. An owner is scheduled first, and decides the node for all of them."""
    constraints: list[str] = []
    for member in sorted(sharing.members):
        placement = (project.all_services[member].get("deploy") or {}).get("placement") or {}
        constraints += placement.get("constraints") or ()
    return list(dict.fromkeys(constraints))


def colocate(template: Document, project: Project, sharing: Sharing) -> None:
    """Require a pod to run beside its owners, and let an owner prefer the node of the pods that joined it.

    An owner cannot require that, because the pods of a lost node stay in the API.
    """
    if not sharing.members:
        return
    template["metadata"]["labels"][GROUP] = sharing.group
    affinity = template["spec"].setdefault("affinity", {}).setdefault("podAffinity", {})
    if sharing.joins:
        selectors = {join.labels[SERVICE]: join.labels for join in sharing.joins.values()}
        affinity["requiredDuringSchedulingIgnoredDuringExecution"] = [*map(_same_node, selectors.values())]
    if sharing.shares:
        term = _same_node({PROJECT: project.name, GROUP: sharing.group})
        affinity["preferredDuringSchedulingIgnoredDuringExecution"] = [{"weight": 100, "podAffinityTerm": term}]


def _same_node(labels: dict[str, str]) -> Document:
    return {"topologyKey": _HOSTNAME, "labelSelector": {"matchLabels": dict(labels)}}
