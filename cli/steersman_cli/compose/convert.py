"""Converts a Compose project to Kubernetes objects.

| Compose | Kubernetes |
|---|---|
| service | Deployment; a Job when it runs once; a DaemonSet with `mode: global` |
| its name, its aliases | headless Services, with an annotation for names that no Service can have |
| published ports | a Service of type LoadBalancer |
| named volume, config, secret | PersistentVolumeClaim, ConfigMap, Secret |
| networks | NetworkPolicies, where they keep services apart |
"""

from __future__ import annotations

import hashlib
import json
from collections import Counter
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from functools import partial
from typing import Final

from steersman.deprecation import renamed_names
from steersman.document import Document
from steersman_cli.compose import (
    _binds,
    _claims,
    _colocation,
    _definitions,
    _isolation,
    _keys,
    _pods,
    _sharing,
    networking,
    scheduling,
)
from steersman_cli.compose._claims import PROJECT as PROJECT  # noqa: PLC0414 - a released name here
from steersman_cli.compose._claims import SERVICE as SERVICE  # noqa: PLC0414 - a released name here
from steersman_cli.compose.containers import container, seconds
from steersman_cli.compose.notes import Finding, Notes
from steersman_cli.compose.project import Project, ProjectError
from steersman_cli.compose.storage import PodStorage, Storage, object_name
from steersman_common.annotations import DNS_ALIASES

IMAGE_DIGEST_ANNOTATION: Final = "compose.steersman.io/image"  # on a pod: its image's digest in the cluster's registry
# Annotation of a pod: the hash of its template, configs and secrets.
CONFIG_HASH: Final = "compose.steersman.io/config-hash"
_UNLIMITED: Final = 2**31 - 1  # the backoffLimit of a Job that retries forever
STOP_GRACE_S: Final = 10  # Docker's default
JOB_RESTART_POLICIES: Final = ("no", "on-failure")


@dataclass(frozen=True, slots=True)
class Conversion:
    """The Kubernetes objects of a Compose project, and the warnings from converting it.

    Attributes:
    shared: objects of the whole project: volumes, files, networks.
    services: the objects of each service, its workload last.
    order: names of the services, each after those that it depends on.
    left_out: keys that have no effect (their path, and why).
    changed: keys that work differently than with Docker (their path, and how).
    sources: by service, the paths of this machine that it mounts, and whether a missing one is created.
    obstacles: by service, why it cannot start in this cluster.
    findings: the keys of `left_out` and `changed`, with those that are unsafe marked.
    definitions: by service, the keys that were converted.
    strict: see `convert`.
    image_volumes: see `convert`.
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
    strict: bool = False
    image_volumes: Mapping[str, Sequence[str]] = field(default_factory=dict)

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
    strict: bool = False,
    allowed_sysctls: Collection[str] = (),
    image_volumes: Mapping[str, Sequence[str]] | None = None,
) -> Conversion:
    """Convert a project to Kubernetes objects. Nothing is changed on this machine.

    Args:
        project: the loaded Compose project.
        local: the cluster runs on this machine, and shares its files and its address.
        namespace: the objects' namespace. The default is named after the project.
        built: the digests of the images in the cluster's registry, by service.
        claims: the namespace's existing claims, each with its node or "".
        known: decides which claim each volume gets. By default, each is named after its key.
        strict: add the confinement that Docker implies, such as a seccomp profile and isolation from other projects.
        allowed_sysctls: the unsafe sysctls that the nodes allow.
        image_volumes: the VOLUME directories of the images, by service. They become anonymous volumes.

    Raises:
        OSError: the file of a config or secret cannot be read.
        ProjectError: the variable of a config or secret is not set, or two names collide.
    """
    _check_names(project)
    reviewed, order = _keys.review(project.document), project.with_dependencies(project.services)
    notes = {name: Notes(name) for name in project.services}
    sharing = _sharing.plan(project)
    project = _definitions.effective(project, sharing, notes, strict=strict)
    namespace, claims = namespace or object_name(project.name), claims or {}
    labelled = partial(_project_object, project.name, namespace)
    directory = project.files[0].absolute().parent if project.files else None
    known = known or _claims.Claims(project.name)
    storage = Storage(
        project.document,
        labelled,
        local=local,
        directory=directory,
        existing=claims,
        known=known,
        strict=strict,
        image_volumes=image_volumes,
    )
    storage.claims()
    storage.files()
    mounted = {name: storage.of_service(name, service, notes[name]) for name, service in project.services.items()}
    obstacles = _colocation.colocate(project, storage, mounted, sharing, claims)
    policies = _isolation.policies(project.document | {"services": project.all_services}, labelled, strict=strict)
    isolated = _isolation.isolates_networks(policies)
    services: dict[str, tuple[Document, ...]] = {}
    for name, service in project.services.items():
        networking.check_service(service, notes[name], local=local)
        template = _pod(project, name, mounted[name], sharing[name], notes[name], local=local, sysctls=allowed_sysctls)
        annotations = template["metadata"]["annotations"]
        if digest := (built or {}).get(name):
            annotations[IMAGE_DIGEST_ANNOTATION] = digest
        annotations[CONFIG_HASH] = _config_hash(template, storage.objects)
        workload = _workload(project, name, template, labelled)
        ports = published_ports(
            name, service, _selector(project, name), labelled, local=local, isolated=isolated, strict=strict
        )
        if ports and workload["spec"].get("strategy", {}).get("type") != "RollingUpdate":
            ports[0]["spec"]["publishNotReadyAddresses"] = True  # as with Docker, an unhealthy container still answers
        # As with Docker, a service in another one's network is reached by the other's name.
        names = [] if "network" in sharing[name].joins else _headless_services(project, name, labelled)
        services[name] = (*names, *ports, workload)
    all_notes = (*notes.values(), *storage.notes, *_network_notes(project))
    findings = tuple(dict.fromkeys((*reviewed, *(finding for part in all_notes for finding in part.findings))))
    return Conversion(
        namespace,
        (*storage.objects, *policies),
        services,
        order,
        tuple((finding.path, finding.reason) for finding in findings if finding.ignored),
        tuple((finding.path, finding.reason) for finding in findings if not finding.ignored),
        {name: pod.sources for name, pod in mounted.items()},
        obstacles,
        findings,
        project.services,
        strict,
        dict(image_volumes or {}),
    )


def published_ports(
    name: str,
    service: Document,
    selector: Document,
    labelled: networking.Labelled,
    *,
    local: bool,
    isolated: bool,
    strict: bool = False,
) -> list[Document]:
    """The Service for a service's published ports and, if policies isolate the service, the policy that opens them."""
    balancer = networking.published(name, service, selector, labelled, local=local)
    if balancer is None:
        return []
    ports = [{"target": port["targetPort"], "protocol": port["protocol"]} for port in balancer["spec"]["ports"]]
    policy = networking.published_ports_policy(name, {"ports": ports}, selector, labelled)
    if policy is None or not isolated or not service.get("networks"):
        return [balancer]
    if local and strict:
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


def _headless_services(project: Project, name: str, labelled: networking.Labelled) -> list[Document]:
    """A Service for each name that only this service has. The first also lists the other names as its DNS aliases."""
    service, links = project.services[name], networking.links({"services": project.all_services})
    owners = Counter(
        alias
        for other, keys in project.all_services.items()
        for alias in networking.names(other, keys, links.get(other, ()))
    )
    primary, *others = networking.headless_services(
        name, service, links.get(name, ()), _selector(project, name), labelled
    )
    services = [primary, *(other for other in others if owners[other["metadata"]["name"]] == 1)]
    aliases = networking.docker_names(name, service, links.get(name, ()))
    numbered = scheduling.replicas(service) == 1 and not service.get("container_name")
    container_names = [f"{project.name}-{name}-1".lower()] if numbered else []
    aliases += [*container_names, *networking.shared_aliases(project.document, name, service, container_names)]
    taken = {headless["metadata"]["name"] for headless in services}
    if aliases := [alias for alias in aliases if alias not in taken]:
        primary["metadata"]["annotations"] = {DNS_ALIASES: ",".join(aliases)}
    return services


def _pod(
    project: Project,
    name: str,
    storage: PodStorage,
    sharing: _sharing.Sharing,
    notes: Notes,
    *,
    local: bool,
    sysctls: Collection[str],
) -> Document:
    service, selector = project.services[name], _selector(project, name)
    main = container(object_name(name), service, image_of(project, name), notes)
    spec: Document = {
        "containers": [main | ({"volumeMounts": storage.mounts} if storage.mounts else {})],
        "automountServiceAccountToken": False,
        "enableServiceLinks": False,
        "terminationGracePeriodSeconds": seconds(service.get("stop_grace_period"), STOP_GRACE_S),
        **({"volumes": [*storage.volumes.values()]} if storage.volumes else {}),
        **scheduling.placement(service, selector, notes),
        **_pods.spec(service, notes, local=local, allowed_sysctls=sysctls),
    }
    options = _pods.options(service, storage, sharing, notes, local=local, job=_is_job(project, name))
    metadata = _pods.metadata(service, options, local=local)
    metadata["labels"] |= selector | _isolation.labels(service)
    metadata["labels"] |= _isolation.shared_labels(project.document, service.get("networks") or ())
    template = {"metadata": metadata, "spec": spec}
    _sharing.colocate(template, project, sharing)
    if _writes_data(template):
        scheduling.protect_data(service, spec, selector, notes)
    return template


def _config_hash(template: Document, objects: Iterable[Document]) -> str:
    """Hash a pod template and its mounted ConfigMaps and Secrets, whose changes a running pod would not see."""
    names = set()
    for volume in template["spec"].get("volumes", ()):
        names.add(("ConfigMap", volume.get("configMap", {}).get("name")))
        names.add(("Secret", volume.get("secret", {}).get("secretName")))
    files = [document for document in objects if (document["kind"], document["metadata"]["name"]) in names]
    return hashlib.sha256(json.dumps([template, files], sort_keys=True).encode()).hexdigest()[:16]


def _is_job(project: Project, name: str) -> bool:
    """Whether the file says that a service runs to completion."""
    service = project.services[name]
    awaited = any(
        (other.get("depends_on") or {}).get(name, {}).get("condition") == "service_completed_successfully"
        for other in project.all_services.values()
    )
    mode = (service.get("deploy") or {}).get("mode") or ""
    return awaited or mode.endswith("-job") or _pods.restart_policy(service)[0] == "no"


def _workload(project: Project, name: str, template: Document, labelled: networking.Labelled) -> Document:
    service, selector = project.services[name], _selector(project, name)
    number = scheduling.replicas(service)
    if _is_job(project, name):
        policy, attempts = _pods.restart_policy(service)
        template["spec"]["restartPolicy"] = "OnFailure" if policy == "on-failure" else "Never"
        job = labelled("batch/v1", "Job", object_name(name))
        job["spec"] = {
            # A Job fails as soon as the restart that reaches its limit begins.
            "backoffLimit": 0 if policy != "on-failure" else attempts + 1 if attempts else _UNLIMITED,
            "completions": number,
            "parallelism": number,
            "template": template,
        }
        return job
    if (service.get("deploy") or {}).get("mode") == "global":
        daemon = labelled("apps/v1", "DaemonSet", object_name(name))
        daemon["spec"] = {"selector": {"matchLabels": selector}, "template": template}
        return daemon
    deployment = labelled("apps/v1", "Deployment", object_name(name))
    deployment["metadata"]["annotations"] = {_binds.DATA_IN_CLAIMS: "true"}
    deployment["spec"] = {
        "replicas": number,
        "selector": {"matchLabels": selector},
        "strategy": scheduling.strategy(service, keeps_data=_writes_data(template)),
        "template": template,
    }
    return deployment


def _writes_data(template: Document) -> bool:
    """Whether a pod can write to a volume that its replacement also mounts."""
    spec = template["spec"]
    persistent = {
        volume["name"]
        for volume in spec.get("volumes", ())
        if "persistentVolumeClaim" in volume or "hostPath" in volume
    }
    mounts = spec["containers"][0].get("volumeMounts", ())
    return any(mount["name"] in persistent and not mount.get("readOnly") for mount in mounts)


__getattr__ = renamed_names(__name__, ONCE="JOB_RESTART_POLICIES", BUILT="IMAGE_DIGEST_ANNOTATION")
