"""Converts services that run in another service's network, IPC or PID namespace, as with `network_mode: service:vpn`.

Each service keeps its own pod, so that it starts, stops and is replaced alone, as with Docker. Pod affinity puts the
pods on one node, whose agent starts the container in the namespace of its *owner*
(`node/steersman_node/pods/sharing.py`). A pod that joins a network has none of its own, and a NetworkPolicy isolates it
in a cluster that ignores the container options.

What happens to a service in another's network, such as the client of a VPN:

- The owner's container exits: the client loses its network at once, and `ps` shows `no network`.
- The owner runs again: the client is restarted in the new network. A container from `run`, or a Job, stays
  disconnected.
- The owner is stopped or on another node for a minute: the client's pod is replaced, and starts beside the owner.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import dataclass, field, replace
from typing import Final

from steersman.document import Document
from steersman_cli.compose.conversion import _groups
from steersman_cli.compose.conversion._claims import PROJECT, SERVICE
from steersman_cli.compose.conversion.notes import Notes
from steersman_cli.compose.loading._keytable import NAMESPACE_KEYS
from steersman_cli.compose.loading.project import Project
from steersman_common.pods.containeroptions import Join, NamespaceKind
from steersman_common.pods.sysctls import IPC_PREFIXES
from steersman_common.text.shell import shell_command
from steersman_common.wellknown import HOSTNAME

GROUP: Final = "compose.steersman.io/group"  # label of the pods that must be on one node: the name of one owner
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
        constraints: the placement constraints of all members. An owner is scheduled first, and decides their node.
    """

    joins: dict[NamespaceKind, Join] = field(default_factory=dict)
    shares: tuple[NamespaceKind, ...] = ()
    members: frozenset[str] = frozenset()
    group: str = ""
    constraints: tuple[str, ...] = ()


def plan(project: Project) -> dict[str, Sharing]:
    """Return each service's part. Inactive services count too, so that enabling a profile does not replace an owner."""
    owners = _final_owners(project)
    shared = {(owner, kind) for by_kind in owners.values() for kind, owner in by_kind.items()}
    all_owners = {owner for owner, _ in shared}
    groups = _groups.connected({name, *by_kind.values()} for name, by_kind in owners.items() if by_kind)
    services = project.all_services
    of_groups = {
        members: Sharing(members=members, group=min(members & all_owners), constraints=_constraints(services, members))
        for members in set(groups.values())
    }
    plans = {}
    for name in project.services:
        plans[name] = replace(
            of_groups[groups[name]] if name in groups else Sharing(),
            joins={kind: _join(project, name, owner) for kind, owner in owners[name].items()},
            shares=tuple(kind for kind in NAMESPACE_KEYS if (name, kind) in shared),
        )
    return plans


def _final_owners(project: Project) -> dict[str, dict[NamespaceKind, str]]:
    """Return the owners of the namespaces that each service joins. The host's namespaces have no owner."""
    services = project.all_services
    direct = {name: project.owners(name) for name in services}
    final: dict[str, dict[NamespaceKind, str]] = {name: {} for name in services}
    for kind, key in NAMESPACE_KEYS.items():
        ends = _ends_of_chains({name: owners[kind] for name, owners in direct.items() if kind in owners})
        for name, owner in ends.items():
            if services[owner].get(key) != "host":
                final[name][kind] = owner
    return final


def _ends_of_chains(joined: Mapping[str, str]) -> dict[str, str]:
    """Follow each service to the one that joins no other. Each link is followed once."""
    ends: dict[str, str] = {}
    for start in joined:
        chain: set[str] = set()
        name = start
        while name in joined and name not in ends and name not in chain:  # inactive services may form a cycle
            chain.add(name)
            name = joined[name]
        ends |= dict.fromkeys(chain, ends.get(name, name))
    return ends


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
        key = NAMESPACE_KEYS[kind]
        if kind not in sharing.joins:
            service[key] = "host"
            continue
        service[key] = "none" if kind == "network" else ""
        owner = sharing.joins[kind].labels[SERVICE]
        reason = f"the service shares the {kind} namespace of {owner}: move this to that service"
        for owners_key in _OWNERS_KEYS[kind]:
            if service.pop(owners_key, None):
                notes.leave_out(reason, owners_key, unsafe=True)
        service["sysctls"] = dict(service.get("sysctls") or {})
        for sysctl in [sysctl for sysctl in service["sysctls"] if sysctl.startswith(_OWNERS_SYSCTLS[kind])]:
            notes.leave_out(reason, "sysctls", sysctl, unsafe=True)
            del service["sysctls"][sysctl]
    if sharing.shares and (constraints := list(sharing.constraints)):
        deploy = service.get("deploy") or {}
        service["deploy"] = deploy | {"placement": (deploy.get("placement") or {}) | {"constraints": constraints}}
    return service


def _constraints(services: Mapping[str, Document], members: Collection[str]) -> tuple[str, ...]:
    constraints: list[str] = []
    for member in sorted(members):
        placement = (services[member].get("deploy") or {}).get("placement") or {}
        constraints += placement.get("constraints") or ()
    return tuple(dict.fromkeys(constraints))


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
    return {"topologyKey": HOSTNAME, "labelSelector": {"matchLabels": dict(labels)}}
