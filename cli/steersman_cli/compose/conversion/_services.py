"""Builds the objects of each Compose service: its names, its ports and its workload."""

from __future__ import annotations

import hashlib
import json
import math
from collections import Counter
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass
from functools import cached_property
from typing import Final

from msgspec.structs import replace

from steersman.document import Document
from steersman_cli.compose.conversion import (
    _binds,
    _hosts,
    _isolation,
    _nameservers,
    _pods,
    _sharing,
    _targetports,
    cronjobs,
    networking,
    scheduling,
)
from steersman_cli.compose.conversion._claims import PROJECT, SERVICE, object_name
from steersman_cli.compose.conversion._isolation import Labelled
from steersman_cli.compose.conversion._podstorage import PodStorage
from steersman_cli.compose.conversion._xports import Host
from steersman_cli.compose.conversion.containers import container, seconds
from steersman_cli.compose.conversion.notes import Notes
from steersman_cli.compose.loading.project import Project
from steersman_common.annotations import DNS_ALIASES
from steersman_common.pods import compose
from steersman_common.wellknown import HOSTNAME

_UNLIMITED: Final = 2**31 - 1  # the backoffLimit of a Job that retries forever
STOP_GRACE_S: Final = 10  # Docker's default
PROGRESS_DEADLINE_S: Final = 600  # Kubernetes' default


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


def _selector(project: Project, name: str) -> Document:
    return {PROJECT: project.name, SERVICE: name}


@dataclass(frozen=True, kw_only=True)
class ServiceConverter:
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
    hosts: Mapping[str, list[Host]]
    allowed_sysctls: Collection[str]
    local: bool

    def objects(self, name: str, storage: PodStorage, sharing: _sharing.Sharing, notes: Notes) -> tuple[Document, ...]:
        """Return the Services, policies and Ingresses of a service, and its workload last."""
        service = self.project.services[name]
        networking.check_service(service, notes, local=self.local)
        scheduling.check_update(service, notes)
        if self._is_unnamed(name):
            if service.get("ports"):
                notes.leave_out("a scheduled job cannot publish ports", "ports", unsafe=True)
            return (self._workload(name, self._pod_template(name, storage, sharing, [], notes), notes),)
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
        workload = self._workload(name, self._pod_template(name, storage, sharing, container_ports, notes), notes)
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

    def _is_unnamed(self, name: str) -> bool:
        """Whether nothing connects to a service's containers."""
        return self.project.is_step(name) or self.project.is_scheduled(name)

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
            if not self._is_unnamed(name):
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
            **({"nodeSelector": {HOSTNAME: storage.node}} if storage.node else {}),
            **scheduling.placement(service, selector, notes),
            **_pods.spec(service, notes, local=self.local, allowed_sysctls=self.allowed_sysctls),
        }
        options = _pods.options(service, storage, sharing, notes, local=self.local, job=self._is_job(name))
        options = replace(options, dns=_nameservers.upstreams(service, project.all_services, notes))
        for device in options.devices:
            if device.is_privileged:
                spec.setdefault("volumes", []).append(device.volume)
        metadata = _pods.metadata(service, options, local=self.local)
        metadata["labels"] |= selector | _isolation.labels(service)
        metadata["labels"] |= _isolation.shared_labels(project.document, service.get("networks") or ())
        template = {"metadata": metadata, "spec": spec}
        _sharing.colocate(template, project, sharing)
        if _keeps_data(service, template):
            scheduling.protect_data(service, spec, selector, notes)
        elif not self._is_job(name):
            scheduling.delay_stop(service, spec)
        if digest := self.digests.get(name):
            metadata["annotations"][compose.IMAGE_DIGEST] = digest
        metadata["annotations"][compose.CONFIG_HASH] = self._config_hash(template)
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
        return name in self._awaited or mode.endswith("-job") or self.project.runs_once(name)

    @cached_property
    def _awaited(self) -> set[str]:
        """The services whose completion another service waits for."""
        awaited = set()
        for service in self.project.all_services.values():
            for name, dependency in (service.get("depends_on") or {}).items():
                if dependency.get("condition") == "service_completed_successfully":
                    awaited.add(name)
        return awaited

    def _workload(self, name: str, template: Document, notes: Notes) -> Document:
        service = self.project.services[name]
        selector = {"matchLabels": _selector(self.project, name)}
        if self.project.is_scheduled(name):
            spec = cronjobs.spec(service["triggers"], template, notes)
            return self.labelled("batch/v1", cronjobs.KIND, object_name(name)) | {"spec": spec}
        if self._is_job(name):
            spec = _job_spec(service, template)
            if timeout_s := (self.project.step(name) or {}).get("timeout_s"):
                spec["activeDeadlineSeconds"] = math.ceil(timeout_s)
            return self.labelled("batch/v1", "Job", object_name(name)) | {"spec": spec}
        if (service.get("deploy") or {}).get("mode") == "global":
            daemon_set = self.labelled("apps/v1", "DaemonSet", object_name(name))
            daemon_set["spec"] = {"selector": selector, "template": template}
            strategy = scheduling.strategy(service, keeps_data=_keeps_data(service, template))
            # On the host's network, the old container has the ports that the new one needs.
            if strategy.get("rollingUpdate", {}).get("maxSurge") and not template["spec"].get("hostNetwork"):
                daemon_set["spec"] |= {"updateStrategy": strategy, **scheduling.overlap(service, strategy)}
            return daemon_set
        deployment = self.labelled("apps/v1", "Deployment", object_name(name))
        deployment["metadata"]["annotations"] = {_binds.DATA_IN_CLAIMS: "true"}
        deployment["spec"] = {
            "replicas": scheduling.replicas(service),
            "selector": selector,
            "strategy": scheduling.strategy(service, keeps_data=_keeps_data(service, template)),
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


def _keeps_data(service: Document, template: Document) -> bool:
    """Whether a service writes to a volume that its old and its new container must not share."""
    return bool(written_volumes(template)) and not scheduling.allows_overlap(service)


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
