"""Converts a Compose project to Kubernetes objects.

| Compose | Kubernetes |
|---|---|
| service | Deployment; a Job when it runs once; a DaemonSet with `mode: global` |
| its name, its aliases | headless Services |
| published ports | a Service of type LoadBalancer |
| named volume, config, secret | PersistentVolumeClaim, ConfigMap, Secret |
| networks | NetworkPolicies, where they keep services apart |
"""

from __future__ import annotations

from dataclasses import dataclass
from functools import partial
from typing import Any, Final

from steersman.compose import _binds, networking, scheduling
from steersman.compose.containers import container, seconds
from steersman.compose.notes import Notes
from steersman.compose.project import Project
from steersman.compose.storage import Storage, object_name
from steersman.deprecation import renamed_names

Document = dict[str, Any]

PROJECT: Final = "compose.steersman.io/project"  # labels of everything that a project made
SERVICE: Final = "compose.steersman.io/service"
IMAGE_DIGEST_ANNOTATION: Final = (
    "compose.steersman.io/image"  # annotation of a pod: the contents of an image that was built here
)
STOP_GRACE_S: Final = 10  # Docker's
JOB_RESTART_POLICIES: Final = ("no", "on-failure")

# What is understood here, or makes no difference in a cluster.
_SUPPORTED_KEYS: Final = frozenset(
    [
        "annotations",
        "attach",
        "build",
        "cap_add",
        "cap_drop",
        "command",
        "configs",
        "container_name",
        "cpus",
        "depends_on",
        "deploy",
        "develop",
        "dns",
        "dns_opt",
        "dns_search",
        "entrypoint",
        "env_file",
        "environment",
        "expose",
        "extra_hosts",
        "healthcheck",
        "hostname",
        "image",
        "init",
        "ipc",
        "labels",
        "links",
        "mem_limit",
        "mem_reservation",
        "networks",
        "network_mode",
        "pid",
        "platform",
        "ports",
        "post_start",
        "pre_stop",
        "privileged",
        "profiles",
        "pull_policy",
        "read_only",
        "restart",
        "scale",
        "secrets",
        "security_opt",
        "shm_size",
        "stdin_open",
        "stop_grace_period",
        "stop_signal",
        "sysctls",
        "tmpfs",
        "tty",
        "user",
        "volumes",
        "working_dir",
    ]
)


@dataclass(frozen=True, slots=True)
class Conversion:
    """The Kubernetes objects of a Compose project, and the warnings from converting it.

    Attributes:
    shared: objects of the whole project: volumes, files, networks.
    services: the objects of each service, its workload last.
    order: names of the services, each after those that it depends on.
    left_out: keys that have no effect (their path, and why).
    changed: keys that work differently than with Docker (their path, and how).
    """

    namespace: str
    shared: tuple[Document, ...]
    services: dict[str, tuple[Document, ...]]
    order: tuple[str, ...]
    left_out: tuple[tuple[tuple[str, ...], str], ...]
    changed: tuple[tuple[tuple[str, ...], str], ...] = ()

    @property
    def documents(self) -> list[Document]:
        """All objects, in the order in which they can be applied."""
        return [*self.shared, *(document for name in self.order for document in self.services[name])]


def convert(project: Project, *, local: bool, namespace: str = "", built: dict[str, str] | None = None) -> Conversion:
    """Convert a project, for a namespace of its own or the one named.

    `local`: whether the cluster is on this machine, sees its files, and has its address. `built`: digests of the images that
    the cluster has, by service. Raises OSError when a file of a config or secret can't be read, ProjectError when its variable
    is not set.
    """
    namespace = namespace or object_name(project.name)
    labelled = partial(_labelled, project.name, namespace)
    directory = project.files[0].absolute().parent if project.files else None
    storage = Storage(project.document, labelled, local=local, directory=directory)
    storage.claims()
    storage.files()
    policies = networking.policies(project.document, labelled)
    once, linked = _one_shot_services(project), networking.links(project.document)
    services: dict[str, tuple[Document, ...]] = {}
    left_out: list[tuple[tuple[str, ...], str]] = []
    changed: list[tuple[tuple[str, ...], str]] = []
    for name, service in project.services.items():
        notes = Notes(name)
        notes.unknown(service, _SUPPORTED_KEYS)
        selector = {PROJECT: project.name, SERVICE: name}
        objects = networking.headless_services(name, service, linked.get(name, ()), selector, labelled)
        objects += filter(None, (networking.published(name, service, selector, labelled, local=local),))
        if policies:
            objects += filter(None, (networking.published_ports_policy(name, service, selector, labelled),))
        template = _pod(project, name, service, storage, notes)
        if digest := (built or {}).get(name):
            template["metadata"].setdefault("annotations", {})[IMAGE_DIGEST_ANNOTATION] = digest
        if _writes_data(template):
            scheduling.protect_data(service, template["spec"], selector, notes)
        objects.append(_workload(name, service, template, selector, labelled, once=name in once))
        services[name] = tuple(objects)
        left_out += notes.found
        changed += notes.changed
    return Conversion(
        namespace, (*storage.objects, *policies), services, _ordered(project), tuple(left_out), tuple(changed)
    )


def image_of(project: Project, name: str) -> str:
    """The image of a service; one that is only built gets the name that Docker gives it."""
    return project.services[name].get("image") or f"{project.name}-{name}"


def _labelled(project: str, namespace: str, api_version: str, kind: str, name: str) -> Document:
    metadata = {"name": name, "namespace": namespace, "labels": {PROJECT: project}}
    return {"apiVersion": api_version, "kind": kind, "metadata": metadata}


def _pod(project: Project, name: str, service: Document, storage: Storage, notes: Notes) -> Document:
    made = container(object_name(name), service, image_of(project, name), notes)
    volumes, mounts = storage.mount(name, service, notes)
    if mounts:
        made["volumeMounts"] = mounts
    spec: Document = {
        "containers": [made],
        "enableServiceLinks": False,
        "terminationGracePeriodSeconds": seconds(service.get("stop_grace_period"), STOP_GRACE_S),
        **({"volumes": volumes} if volumes else {}),
        **scheduling.placement(service, {PROJECT: project.name, SERVICE: name}, notes),
        **_host_and_dns_settings(service, notes),
    }
    labels = {PROJECT: project.name, SERVICE: name, **networking.labels(service)}
    annotations = {str(key): str(value) for key, value in (service.get("labels") or {}).items()}
    return {"metadata": {"labels": labels, **({"annotations": annotations} if annotations else {})}, "spec": spec}


def _host_and_dns_settings(service: Document, notes: Notes) -> Document:
    """What a pod's containers share, and what the host gives."""
    found: Document = {}
    for key, field in (("network_mode", "hostNetwork"), ("pid", "hostPID"), ("ipc", "hostIPC")):
        match service.get(key):
            case "host":
                found[field] = True
            case None | "" | "bridge" | "default" | "private" | "shareable":
                pass
            case other:
                notes.leave_out(
                    f"{other!r} is not supported: containers of different services cannot share namespaces", key
                )
    if found.get("hostNetwork"):
        found["dnsPolicy"] = "ClusterFirstWithHostNet"
    if service.get("hostname"):
        found["hostname"] = object_name(service["hostname"])
    if hosts := service.get("extra_hosts"):
        entries = [entry.replace("=", ":", 1).partition(":") for entry in hosts]
        found["hostAliases"] = [
            {"ip": ip, "hostnames": [host]} for host, _, ip in entries if ip and ip != "host-gateway"
        ]
    options = {"nameservers": service.get("dns"), "searches": service.get("dns_search")}
    if any(options.values()):
        found["dnsConfig"] = {key: value for key, value in options.items() if value}
    if service.get("sysctls"):
        wanted = [{"name": key, "value": str(value)} for key, value in service["sysctls"].items()]
        found["securityContext"] = {"sysctls": wanted}
    return found


def _workload(
    name: str, service: Document, template: Document, selector: Document, labelled: networking.Labelled, *, once: bool
) -> Document:
    deploy = service.get("deploy") or {}
    mode, number = deploy.get("mode") or "replicated", scheduling.replicas(service)
    condition = (deploy.get("restart_policy") or {}).get("condition", "")
    restart = {"none": "no", "on-failure": "on-failure", "any": "always"}.get(condition, service.get("restart") or "")
    policy, _, tries = restart.partition(":")
    if once or policy in JOB_RESTART_POLICIES or mode.endswith("-job"):
        tries = tries or str((deploy.get("restart_policy") or {}).get("max_attempts") or "")
        template["spec"]["restartPolicy"] = "OnFailure" if policy == "on-failure" else "Never"
        job = labelled("batch/v1", "Job", object_name(name))
        job["spec"] = {
            "backoffLimit": int(tries) if tries else 6 if policy == "on-failure" else 0,
            "completions": number,
            "parallelism": number,
            "template": template,
        }
        return job
    if mode == "global":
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
    """Whether a pod can write to a volume that the pod after it gets too."""
    spec = template["spec"]
    lasting = {
        volume["name"]
        for volume in spec.get("volumes", ())
        if "persistentVolumeClaim" in volume or "hostPath" in volume
    }
    mounts = spec["containers"][0].get("volumeMounts", ())
    return any(mount["name"] in lasting and not mount.get("readOnly") for mount in mounts)


def _one_shot_services(project: Project) -> set[str]:
    return {
        other
        for service in project.services.values()
        for other, how in (service.get("depends_on") or {}).items()
        if how.get("condition") == "service_completed_successfully"
    }


def _ordered(project: Project) -> tuple[str, ...]:
    """The services, each after those that it depends on; docker-compose has refused cycles."""
    found: dict[str, None] = {}

    def add(name: str) -> None:
        for other in project.services[name].get("depends_on") or {}:
            if other in project.services:
                add(other)
        found[name] = None

    for name in project.services:
        add(name)
    return tuple(found)


__getattr__ = renamed_names(__name__, ONCE="JOB_RESTART_POLICIES", BUILT="IMAGE_DIGEST_ANNOTATION")
