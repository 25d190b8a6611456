"""Prepares a project's services for their conversion to pods.

Each service's definition is changed in up to three ways:

- Keys that join another service's namespace, such as `network_mode: service:vpn`, are replaced. `_sharing` converts them.
- A service that is only on internal networks loses its `ports`, as with Docker.
- Two defaults of Docker are written out: the bridge network and the seccomp profile.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import replace

from steersman.document import Document
from steersman_cli.compose.conversion import _isolation, _privileges, _sharing
from steersman_cli.compose.conversion._claims import object_name
from steersman_cli.compose.conversion.notes import Finding, Notes
from steersman_cli.compose.loading.naming import CONTEXT_KEY
from steersman_cli.compose.loading.project import Project


def effective(project: Project, sharing: Mapping[str, _sharing.Sharing], notes: Mapping[str, Notes]) -> Project:
    """Return the project with its prepared services."""
    services = {}
    for name in project.services:
        service = _sharing.definition(project, name, sharing[name], notes[name])
        service = _without_internal_ports(project, service, notes[name])
        services[name] = _privileges.with_default_seccomp(_isolation.with_bridge_network(service))
    inactive = {name: _isolation.with_bridge_network(service) for name, service in project.inactive.items()}
    return replace(project, document=project.document | {"services": services}, inactive=inactive)


def without_inherited(project: Project, findings: Collection[Finding]) -> list[Finding]:
    """Leave out the findings about steps that only repeat one about their service."""
    own = []
    for finding in findings:
        step = project.step(finding.path[1]) if finding.path[0] == "services" else None
        if step is None or finding._replace(path=("services", step["service"], *finding.path[2:])) not in findings:
            own.append(finding)
    return own


def lost_in_manifests(project: Project) -> list[Finding]:
    """Return the keys that only the commands of `steer compose` carry out."""
    findings = []
    if isinstance(project.document.get(CONTEXT_KEY), str):
        findings.append(Finding((CONTEXT_KEY,), "manifests name no cluster", ignored=True, unsafe=False))
    for name in filter(project.is_step, project.services):
        reason = f"the service does not wait for the Job {object_name(name)}: apply that first, and let it complete"
        findings.append(Finding(("services", name), reason, ignored=False, unsafe=False))
    return findings


def _without_internal_ports(project: Project, service: Document, notes: Notes) -> Document:
    """Docker does not publish the ports of a service that is only on internal networks."""
    networks = set(service.get("networks") or ())
    if not service.get("ports") or not networks:
        return service
    if networks != _isolation.internal_networks(project.document, networks):
        return service
    notes.leave_out("as with Docker, a service that is only on internal networks publishes no ports", "ports")
    return service | {"ports": []}
