"""Converts a Compose project to Kubernetes objects.

| Compose | Kubernetes |
|---|---|
| service | Deployment; a Job when it runs once; a DaemonSet with `mode: global` |
| a step of `pre_start` or `x-pre_deploy` | a Job |
| a job with a schedule | a CronJob |
| a service's name and aliases | headless Services, with an annotation for names that no Service can have |
| a service's address | a ClusterIP Service, which Steersman's nodes forward on all ports |
| published ports | a Service of type LoadBalancer |
| `x-ports` | a Service of the ready pods, and an Ingress for each host |
| named volume, config, secret | PersistentVolumeClaim, ConfigMap, Secret |
| networks | NetworkPolicies, where they keep services apart |

A service runs once if it has `mode: replicated-job`, or if other services wait for its completion. Further keys:

- `build`: an image in the cluster's registry. After a new build, `up` replaces the containers.
- A named volume with `driver_opts` for `bind` or `nfs`: a bind mount, or an NFS volume.
- `depends_on`: the order in which `up` starts the services.
- `healthcheck`, or the image's `HEALTHCHECK`: the pod's readiness.
- GPU reservations: a limit of `nvidia.com/gpu`, which needs NVIDIA's device plug-in.
- `network_mode`, `pid` and `ipc` with another service of the project: pod affinity, and container options.
- `deploy`: replicas, resource limits, placement and update order, as in Swarm.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from functools import partial
from typing import Final

from steersman.document import Document
from steersman_cli.compose.conversion import (
    _claims,
    _colocation,
    _definitions,
    _hosts,
    _ingresses,
    _isolation,
    _keys,
    _sharing,
    _templates,
    cronjobs,
    networking,
    scheduling,
)
from steersman_cli.compose.conversion._claims import PROJECT, object_name
from steersman_cli.compose.conversion._services import ServiceConverter
from steersman_cli.compose.conversion.notes import Finding, Notes
from steersman_cli.compose.conversion.origins import Current, Origin, Site
from steersman_cli.compose.conversion.storage import Storage
from steersman_cli.compose.loading.project import Project, ProjectError
from steersman_common.pods import compose

IMAGE_DIGEST_ANNOTATION: Final = compose.IMAGE_DIGEST
CONFIG_HASH: Final = compose.CONFIG_HASH


@dataclass(frozen=True, slots=True)
class Conversion:
    """The Kubernetes objects of a Compose project, and the warnings from converting it.

    Attributes:
        shared: objects of the whole project: volumes, files, networks.
        services: the objects of each service, its workload last.
        order: names of the services, each after those that it depends on.
        left_out: the path and reason of the `findings` that are ignored. Only programs for older versions read it.
        changed: likewise for the other `findings`.
        sources: by service, the paths of this machine that it mounts, and whether a missing one is created.
        obstacles: by service, why it cannot start in this cluster.
        findings: the keys that have no effect, or work differently than with Docker.
        definitions: by service, the keys that were converted.
        image_volumes: see `convert`.
        publish: see `convert`.
        site: how this machine relates to the cluster.
        origins: by claim, where its first files come from. An anonymous volume has no entry.
    """

    namespace: str
    shared: tuple[Document, ...]
    services: dict[str, tuple[Document, ...]]
    order: tuple[str, ...]
    left_out: tuple[tuple[tuple[str, ...], str], ...]
    changed: tuple[tuple[tuple[str, ...], str], ...] = ()
    sources: dict[str, dict[str, bool]] = field(default_factory=dict)
    obstacles: dict[str, str] = field(default_factory=dict)
    findings: tuple[Finding, ...] = ()
    definitions: dict[str, Document] = field(default_factory=dict)
    image_volumes: Mapping[str, Sequence[str]] = field(default_factory=dict)
    publish: bool = False
    site: Site = field(default_factory=Site)
    origins: Mapping[str, Origin] = field(default_factory=dict)

    @property
    def documents(self) -> list[Document]:
        """All objects, in the order in which they can be applied."""
        of_services = (cronjobs.nested(document) for name in self.order for document in self.services[name])
        return _ingresses.with_joined([*self.shared, *of_services])


def convert(
    project: Project,
    *,
    local: bool,
    node: str | None = None,
    nodes: Mapping[str, Mapping[str, str]] | None = None,
    current: Mapping[str, Current] | None = None,
    namespace: str = "",
    built: dict[str, str] | None = None,
    claims: Mapping[str, str] | None = None,
    known: _claims.Claims | None = None,
    allowed_sysctls: Collection[str] = (),
    image_volumes: Mapping[str, Sequence[str]] | None = None,
    publish: bool = False,
) -> Conversion:
    """Convert a project to Kubernetes objects. Nothing is changed on this machine.

    Args:
        project: the loaded Compose project.
        local: the cluster runs on this machine, and shares its files and its address.
        node: the node that this machine is.
        nodes: the labels of each node, if they are known.
        current: what the project's workloads have of their nodes, by service.
        namespace: the objects' namespace. The default is named after the project.
        built: the digests of the images in the cluster's registry, by service.
        claims: the namespace's existing claims, each with its node or "".
        known: decides which claim each volume gets. By default, each is named after its key.
        allowed_sysctls: the unsafe sysctls that the nodes allow.
        image_volumes: the VOLUME directories of the images, by service. They become anonymous volumes.
        publish: make the hosts in `x-ports` public.

    Raises:
        OSError: the file of a config or secret cannot be read.
        ProjectError: the variable of a config or secret is not set, or two names collide.
    """
    _check_names(project)
    namespace = namespace or object_name(project.name)
    labelled = partial(_project_object, project.name, namespace)
    findings = [*_keys.review(project.document), *_templates.review(project.document)]
    order = project.with_dependencies(project.services)
    notes = {name: Notes(name) for name in project.services}
    sharing = _sharing.plan(project)
    publication = _hosts.plan(project, notes, labelled, confirmed=publish)
    project = _definitions.effective(publication.added_to(project), sharing, notes)

    site = Site(is_lab=local, node=node, nodes=nodes)
    storage = Storage(
        project,
        labelled,
        site=site,
        existing=claims or {},
        known=known or _claims.Claims(project.name),
        image_volumes=image_volumes or {},
        current=current or {},
    )
    storage.claims()
    storage.files()
    mounted = {name: storage.of_service(name, service, notes[name]) for name, service in project.services.items()}
    obstacles = _colocation.colocate(project, storage, mounted, sharing, claims or {})
    policies = _isolation.policies(project.document | {"services": project.all_services}, labelled)

    converter = ServiceConverter(
        project=project,
        labelled=labelled,
        storage_objects=storage.objects,
        digests=built or {},
        hosts=publication.hosts,
        allowed_sysctls=allowed_sysctls,
        local=local,
    )
    services = {name: converter.objects(name, mounted[name], sharing[name], notes[name]) for name in project.services}

    for part in (*notes.values(), *storage.notes, *_network_notes(project)):
        findings += part.findings
    findings = _definitions.without_inherited(project, dict.fromkeys(findings))
    for name, (*_, workload) in services.items():
        if obstacle := scheduling.obstacle(workload["spec"]["template"]["spec"], site.nodes, claims or {}):
            obstacles.setdefault(name, obstacle)
    return Conversion(
        namespace=namespace,
        shared=(*storage.objects, *publication.logins.values(), *policies),
        services=services,
        order=order,
        left_out=tuple((finding.path, finding.reason) for finding in findings if finding.ignored),
        changed=tuple((finding.path, finding.reason) for finding in findings if not finding.ignored),
        sources={name: pod.sources for name, pod in mounted.items()},
        obstacles=obstacles,
        findings=tuple(findings),
        definitions=project.services,
        image_volumes=dict(image_volumes or {}),
        publish=publish,
        site=site,
        origins=storage.origins,
    )


def _project_object(project: str, namespace: str, api_version: str, kind: str, name: str) -> Document:
    metadata = {"name": name, "namespace": namespace, "labels": {PROJECT: project}}
    return {"apiVersion": api_version, "kind": kind, "metadata": metadata}


def _check_names(project: Project) -> None:
    """Raises ProjectError if two names would become one Kubernetes name."""
    for section in ("services", "volumes", "networks", "configs", "secrets"):
        seen: dict[str, str] = {}
        for key in project.document.get(section) or {}:
            if (other := seen.setdefault(object_name(key), key)) != key:
                location = project.line(section, key)
                raise ProjectError(
                    f"{location and f'{location}: '}the {section} {other} and {key} would both be named {object_name(key)} "
                    "in the cluster: rename one"
                )


def _network_notes(project: Project) -> Iterable[Notes]:
    for key, network in (project.document.get("networks") or {}).items():
        notes = Notes(key, section="networks")
        networking.check_network(network or {}, notes)
        yield notes
