"""Converts a Compose project to Kubernetes objects.

| Compose | Kubernetes |
|---|---|
| service | Deployment; a Job when it runs once; a DaemonSet with `mode: global` |
| its name, its aliases | headless Services, with an annotation for names that no Service can have |
| its address | a ClusterIP Service, which Steersman's nodes forward on all ports |
| published ports | a Service of type LoadBalancer |
| `x-ports` | a Service of the ready pods, and an Ingress for each host |
| named volume, config, secret | PersistentVolumeClaim, ConfigMap, Secret |
| networks | NetworkPolicies, where they keep services apart |

A service runs once if it has an explicit `restart: "no"`, or if other services wait for its completion. Further keys:

- `build`: an image in the cluster's registry. After a new build, `up` replaces the containers.
- A named volume with `driver_opts` for `bind` or `nfs`: a bind mount, or an NFS volume.
- `depends_on`: the order in which `up` starts the services.
- `healthcheck`, or the image's `HEALTHCHECK`: the pod's readiness.
- GPU reservations: a limit of `nvidia.com/gpu`, which needs NVIDIA's device plug-in.
- `network_mode`, `pid` and `ipc` with another service of the project: pod affinity, and container options.
- `deploy`: replicas, resource limits, placement and update order, as in Swarm.
"""

from __future__ import annotations

import hashlib
import json
from collections import Counter
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from functools import cached_property, partial
from typing import Final

from steersman.document import Document
from steersman_cli.compose.conversion import (
    _binds,
    _claims,
    _colocation,
    _definitions,
    _hosts,
    _isolation,
    _keys,
    _pods,
    _sharing,
    _targetports,
    _templates,
    networking,
    scheduling,
)
from steersman_cli.compose.conversion._claims import PROJECT, SERVICE, object_name
from steersman_cli.compose.conversion._isolation import Labelled
from steersman_cli.compose.conversion.containers import container, seconds
from steersman_cli.compose.conversion.notes import Finding, Notes
from steersman_cli.compose.conversion.storage import PodStorage, Storage
from steersman_cli.compose.loading.project import Project, ProjectError
from steersman_common.annotations import DNS_ALIASES
from steersman_common.pods import compose

IMAGE_DIGEST_ANNOTATION: Final = compose.IMAGE_DIGEST
CONFIG_HASH: Final = compose.CONFIG_HASH
_UNLIMITED: Final = 2**31 - 1  # the backoffLimit of a Job that retries forever
STOP_GRACE_S: Final = 10  # Docker's default
PROGRESS_DEADLINE_S: Final = 600  # Kubernetes' default
JOB_RESTART_POLICIES: Final = ("no", "on-failure")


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

    @property
    def documents(self) -> list[Document]:
        """All objects, in the order in which they can be applied."""
        return [*self.shared, *(document for name in self.order for document in self.services[name])]


def convert(
    project: Project,
    *,
    local: bool,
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
    hosts = _hosts.plan(project, notes, confirmed=publish)
    project = _definitions.effective(project, sharing, notes)

    storage = Storage(
        project.document,
        labelled,
        local=local,
        directory=project.files[0].absolute().parent if project.files else None,
        existing=claims or {},
        known=known or _claims.Claims(project.name),
        image_volumes=image_volumes,
    )
    storage.claims()
    storage.files()
    mounted = {name: storage.of_service(name, service, notes[name]) for name, service in project.services.items()}
    obstacles = _colocation.colocate(project, storage, mounted, sharing, claims or {})
    policies = _isolation.policies(project.document | {"services": project.all_services}, labelled)

    converter = _ServiceConverter(
        project=project,
        labelled=labelled,
        storage_objects=storage.objects,
        digests=built or {},
        hosts=hosts,
        allowed_sysctls=allowed_sysctls,
        local=local,
    )
    services = {name: converter.objects(name, mounted[name], sharing[name], notes[name]) for name in project.services}

    for part in (*notes.values(), *storage.notes, *_network_notes(project)):
        findings += part.findings
    findings = list(dict.fromkeys(findings))
    return Conversion(
        namespace=namespace,
        shared=(*storage.objects, *policies),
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
    )


def published_ports(
    name: str,
    service: Document,
    selector: Document,
    labelled: Labelled,
    *,
    local: bool,
) -> list[Document]:
    """The Service for a service's published ports and, if the service is on a network, the policy that opens them."""
    balancer = networking.published(name, service, selector, labelled, local=local)
    if balancer is None:
        return []
    ports = [{"target": port["targetPort"], "protocol": port["protocol"]} for port in balancer["spec"]["ports"]]
    policy = networking.published_ports_policy(name, {"ports": ports}, selector, labelled)
    if policy is None or not service.get("networks"):
        return [balancer]
    if local:
        policy["spec"]["ingress"][0]["from"] = list(_isolation.LAB_CLIENTS)
    return [balancer, policy]


def image_of(project: Project, name: str) -> str:
    """Return a service's image. A service without `image` gets Docker's default name."""
    return project.services[name].get("image") or f"{project.name}-{name}"


def _project_object(project: str, namespace: str, api_version: str, kind: str, name: str) -> Document:
    metadata = {"name": name, "namespace": namespace, "labels": {PROJECT: project}}
    return {"apiVersion": api_version, "kind": kind, "metadata": metadata}


def _selector(project: Project, name: str) -> Document:
    return {PROJECT: project.name, SERVICE: name}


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


@dataclass(frozen=True, kw_only=True)
class _ServiceConverter:
    """Builds the objects of a project's services. What depends on all services is computed once.

    Attributes:
        storage_objects: the project's claims, ConfigMaps and Secrets.
        digests: those of the images in the cluster's registry, by service.
        hosts: the public host names, by service.
    """

    project: Project
    labelled: Labelled
    storage_objects: Sequence[Document]
    digests: Mapping[str, str]
    hosts: Mapping[str, list[_hosts.Host]]
    allowed_sysctls: Collection[str]
    local: bool

    def objects(self, name: str, storage: PodStorage, sharing: _sharing.Sharing, notes: Notes) -> tuple[Document, ...]:
        """Return the Services, policies and Ingresses of a service, and its workload last."""
        service = self.project.services[name]
        networking.check_service(service, notes, local=self.local)
        scheduling.check_rollback(service, notes)
        ports = published_ports(
            name,
            service,
            _selector(self.project, name),
            self.labelled,
            local=self.local,
        )
        selector = _selector(self.project, name)
        hosts = _hosts.objects(
            name, self.hosts.get(name, []), selector, self.labelled, isolated=bool(service.get("networks"))
        )
        container_ports = []
        if service.get("network_mode") != "host":  # there, a container's port would reserve the node's
            container_ports = _targetports.name_targets(name, [*ports, *hosts], self.hosts.get(name, []))
        workload = self._workload(name, self._pod_template(name, storage, sharing, container_ports, notes))
        if ports and workload["spec"].get("strategy", {}).get("type") != "RollingUpdate":
            ports[0]["spec"]["publishNotReadyAddresses"] = True  # as with Docker, an unhealthy container still answers
        if "network" in sharing.joins:  # as with Docker, it is reached by the name of the network's owner
            return (*ports, workload)
        names = self._headless_services(name)
        if networking.has_virtual_address(service) and not self._is_job(name):
            # First, so that the names never resolve to a pod.
            names.insert(0, networking.virtual_address(name, names, selector, self.labelled))
        return (*names, *ports, *hosts, workload)

    # --- names ---

    def _headless_services(self, name: str) -> list[Document]:
        """A Service for each name that only this service has. The first lists the other names as its DNS aliases."""
        project = self.project
        service = project.services[name]
        links = self._links.get(name, ())
        primary, *others = networking.headless_services(name, service, links, _selector(project, name), self.labelled)
        services = [primary, *(other for other in others if self._name_counts[other["metadata"]["name"]] == 1)]
        container_names = []
        if scheduling.replicas(service) == 1 and not service.get("container_name"):
            container_names.append(f"{project.name}-{name}-1".lower())
        aliases = [
            *networking.docker_names(name, service, links),
            *container_names,
            *networking.shared_aliases(project.document, name, service, container_names),
        ]
        taken = {headless["metadata"]["name"] for headless in services}
        if aliases := [alias for alias in aliases if alias not in taken]:
            primary["metadata"]["annotations"] = {DNS_ALIASES: ",".join(aliases)}
        return services

    @cached_property
    def _links(self) -> dict[str, list[str]]:
        return networking.links({"services": self.project.all_services})

    @cached_property
    def _name_counts(self) -> Counter[str]:
        """How many services have each name or alias."""
        counts = Counter[str]()
        for name, service in self.project.all_services.items():
            counts.update(networking.names(name, service, self._links.get(name, ())))
        return counts

    # --- pods ---

    def _pod_template(
        self, name: str, storage: PodStorage, sharing: _sharing.Sharing, ports: list[Document], notes: Notes
    ) -> Document:
        project = self.project
        service = project.services[name]
        selector = _selector(project, name)
        main = container(object_name(name), service, image_of(project, name), notes)
        if ports:
            named = {(port["containerPort"], port["protocol"]) for port in ports}
            others = [port for port in main.get("ports", ()) if (port["containerPort"], port["protocol"]) not in named]
            main["ports"] = [*ports, *others]
        spec: Document = {
            "containers": [main | ({"volumeMounts": storage.mounts} if storage.mounts else {})],
            "automountServiceAccountToken": False,
            "enableServiceLinks": False,
            "terminationGracePeriodSeconds": seconds(service.get("stop_grace_period"), STOP_GRACE_S),
            **({"volumes": [*storage.volumes.values()]} if storage.volumes else {}),
            **scheduling.placement(service, selector, notes),
            **_pods.spec(service, notes, local=self.local, allowed_sysctls=self.allowed_sysctls),
        }
        options = _pods.options(service, storage, sharing, notes, local=self.local, job=self._is_job(name))
        metadata = _pods.metadata(service, options, local=self.local)
        metadata["labels"] |= selector | _isolation.labels(service)
        metadata["labels"] |= _isolation.shared_labels(project.document, service.get("networks") or ())
        template = {"metadata": metadata, "spec": spec}
        _sharing.colocate(template, project, sharing)
        if written_volumes(template):
            scheduling.protect_data(service, spec, selector, notes)
        elif not self._is_job(name):
            scheduling.delay_stop(service, spec)
        if digest := self.digests.get(name):
            metadata["annotations"][IMAGE_DIGEST_ANNOTATION] = digest
        metadata["annotations"][CONFIG_HASH] = self._config_hash(template)
        return template

    def _config_hash(self, template: Document) -> str:
        """Hash a pod template and its mounted ConfigMaps and Secrets, whose changes a running pod would not see."""
        positions: set[int] = set()
        for volume in template["spec"].get("volumes", ()):
            positions.update(self._positions.get(("ConfigMap", volume.get("configMap", {}).get("name")), ()))
            positions.update(self._positions.get(("Secret", volume.get("secret", {}).get("secretName")), ()))
        files = [self.storage_objects[position] for position in sorted(positions)]
        return hashlib.sha256(json.dumps([template, files], sort_keys=True).encode()).hexdigest()[:16]

    @cached_property
    def _positions(self) -> dict[tuple[str, str], list[int]]:
        """The indexes of `storage_objects`, by kind and name. Another order would change the hash of running pods."""
        positions: dict[tuple[str, str], list[int]] = {}
        for position, document in enumerate(self.storage_objects):
            positions.setdefault((document["kind"], document["metadata"]["name"]), []).append(position)
        return positions

    # --- workloads ---

    def _is_job(self, name: str) -> bool:
        """Whether the file says that a service runs to completion."""
        service = self.project.services[name]
        mode = (service.get("deploy") or {}).get("mode") or ""
        policy, _ = _pods.restart_policy(service)
        return name in self._awaited or mode.endswith("-job") or policy == "no"

    @cached_property
    def _awaited(self) -> set[str]:
        """The services whose completion another service waits for."""
        awaited = set()
        for service in self.project.all_services.values():
            for name, dependency in (service.get("depends_on") or {}).items():
                if dependency.get("condition") == "service_completed_successfully":
                    awaited.add(name)
        return awaited

    def _workload(self, name: str, template: Document) -> Document:
        service = self.project.services[name]
        selector = {"matchLabels": _selector(self.project, name)}
        if self._is_job(name):
            return self.labelled("batch/v1", "Job", object_name(name)) | {"spec": _job_spec(service, template)}
        if (service.get("deploy") or {}).get("mode") == "global":
            daemon_set = self.labelled("apps/v1", "DaemonSet", object_name(name))
            daemon_set["spec"] = {"selector": selector, "template": template}
            strategy = scheduling.strategy(service, keeps_data=bool(written_volumes(template)))
            # On the host's network, the old container has the ports that the new one needs.
            if strategy.get("rollingUpdate", {}).get("maxSurge") and not template["spec"].get("hostNetwork"):
                daemon_set["spec"] |= {"updateStrategy": strategy, **scheduling.overlap(service, strategy)}
            return daemon_set
        deployment = self.labelled("apps/v1", "Deployment", object_name(name))
        deployment["metadata"]["annotations"] = {_binds.DATA_IN_CLAIMS: "true"}
        deployment["spec"] = {
            "replicas": scheduling.replicas(service),
            "selector": selector,
            "strategy": scheduling.strategy(service, keeps_data=bool(written_volumes(template))),
            "template": template,
        }
        if overlap := scheduling.overlap(service, deployment["spec"]["strategy"]):
            deployment["spec"] |= overlap | {
                "progressDeadlineSeconds": overlap["minReadySeconds"] + PROGRESS_DEADLINE_S
            }
        return deployment


def _job_spec(service: Document, template: Document) -> Document:
    policy, attempts = _pods.restart_policy(service)
    if policy == "on-failure":
        template["spec"]["restartPolicy"] = "OnFailure"
        backoff_limit = attempts + 1 if attempts else _UNLIMITED  # a Job fails as the restart at its limit begins
    else:
        template["spec"]["restartPolicy"] = "Never"
        backoff_limit = 0
    replicas = scheduling.replicas(service)
    return {"backoffLimit": backoff_limit, "completions": replicas, "parallelism": replicas, "template": template}


def written_volumes(template: Document) -> set[str]:
    """Return the claims and paths of the node that a pod can write to. Its replacement mounts them too."""
    spec = template["spec"]
    sources = {}
    for volume in spec.get("volumes", ()):
        if "persistentVolumeClaim" in volume:
            sources[volume["name"]] = volume["persistentVolumeClaim"]["claimName"]
        elif "hostPath" in volume:
            sources[volume["name"]] = volume["hostPath"]["path"]
    mounts = spec["containers"][0].get("volumeMounts", ())
    return {sources[mount["name"]] for mount in mounts if mount["name"] in sources and not mount.get("readOnly")}
