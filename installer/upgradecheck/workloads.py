"""The upgrade checks of pods, pod templates and policies."""

from __future__ import annotations

import ast
import copy
import re
from collections import defaultdict
from collections.abc import Iterable, Iterator
from typing import Final, NamedTuple

from control.registry.kinds.pods import lifecycle
from control.sessions.podstatus import STATUS_UNKNOWN
from installer.upgradecheck.state import Affected, Cluster, label
from node.pods import storage
from steersman.document import Document
from steersman.types import KubeObject, Pod
from steersman.types.core import Container
from steersman_cli.compose.convert import PROJECT
from steersman_common.kubelet import admission
from steersman_common.kubelet.security import security_contexts
from steersman_common.pods.resources import sidecars
from steersman_common.wellknown import OS_LABEL

KINDS: Final = (
    "pods",
    "replicationcontrollers",
    "jobs.batch",
    "cronjobs.batch",
    "deployments.apps",
    "replicasets.apps",
    "statefulsets.apps",
    "daemonsets.apps",
)
CEL_KINDS: Final = (
    "customresourcedefinitions.apiextensions.k8s.io",
    "validatingadmissionpolicies.admissionregistration.k8s.io",
    "validatingwebhookconfigurations.admissionregistration.k8s.io",
    "mutatingadmissionpolicies.admissionregistration.k8s.io",
    "mutatingwebhookconfigurations.admissionregistration.k8s.io",
)
PROBES_AND_HOOKS: Final = ("livenessProbe", "readinessProbe", "startupProbe", "postStart", "preStop")
CEL_FIELDS: Final = ("expression", "messageExpression", "valueExpression", "rule")
VARIABLE_TEST: Final = re.compile(r"\bhas\(\s*variables\.\w+\s*\)|\bvariables\s*[.\[]\?")
COLLECTION_TYPE: Final = re.compile(r"(?<![.\w])(list|map)\b|\)\s*[=!]=\s*type\(")
# Names in a policy's source that suggest files, the network, threads or processes.
IO_NAMES: Final = frozenset(
    (
        "open",
        "read_text",
        "read_bytes",
        "write_text",
        "listdir",
        "urlopen",
        "HTTPConnection",
        "HTTPSConnection",
        "socket",
        "requests",
        "httpx",
        "aiohttp",
        "subprocess",
        "threading",
        "sqlite3",
    )
)


class Workload(NamedTuple):
    """A top-level object that runs pods, such as a Deployment or a standalone Pod.

    `label` names the object in the report. `pod` is built from its template, and `nodes` are where its pods run now.
    """

    label: str
    pod: Pod
    nodes: set[str]


def _is_finished(document: Document) -> bool:
    status = document.get("status", {})
    conditions = {condition["type"] for condition in status.get("conditions") or () if condition["status"] == "True"}
    return status.get("phase") in ("Succeeded", "Failed") or bool(conditions & {"Complete", "Failed"})


def running_pods(cluster: Cluster) -> list[Pod]:
    """Return the pods that are bound to a node and have not finished."""
    return [Pod.from_dict(pod) for pod in cluster.all("pods") if pod["spec"].get("nodeName") and not _is_finished(pod)]


def workloads(cluster: Cluster) -> Iterator[Workload]:
    """Yield the unfinished workloads that no other workload controls.

    A pod counts towards its top-level owner, which is at most two levels up, as in Pod, ReplicaSet, Deployment.
    """
    documents = {document["metadata"]["uid"]: document for document in _documents_of(cluster, KINDS)}
    objects = {uid: KubeObject.from_dict(document) for uid, document in documents.items()}
    owners = {}
    for uid, obj in objects.items():
        controller = obj.metadata.controller
        if controller and controller.uid in objects:
            owners[uid] = controller.uid
    nodes = defaultdict(set)
    for pod in running_pods(cluster):
        parent = owners.get(pod.uid, pod.uid)
        top_level = owners.get(parent, parent)
        nodes[top_level].add(pod.spec.node_name)
    for uid, document in documents.items():
        if uid not in owners and not _is_finished(document):
            yield Workload(label(document["kind"], objects[uid]), _pod_of(document), nodes[uid])


def _documents_of(cluster: Cluster, kinds: Iterable[str]) -> Iterator[Document]:
    for kind in kinds:
        plural = kind.partition(".")[0]
        yield from cluster.all(plural)


def _pod_of(workload: Document) -> Pod:
    """Return a pod as the workload would create it. A standalone Pod is its own template."""
    spec = workload["spec"].get("jobTemplate", workload)["spec"]
    template = {"metadata": {}} | copy.deepcopy(spec.get("template", workload))
    lifecycle.prepare(template)
    return Pod.from_dict(template)


def job_exit_codes(cluster: Cluster) -> Iterator[Affected]:
    """Find the Jobs and CronJobs whose failure policy matches the exit code of a container that never started."""
    affected = set()
    for document in _documents_of(cluster, ("jobs", "cronjobs")):
        spec = document["spec"].get("jobTemplate", document)["spec"]
        for rule in (spec.get("podFailurePolicy") or {}).get("rules") or ():
            codes = rule.get("onExitCodes")
            if codes and (STATUS_UNKNOWN["exitCode"] in codes["values"]) == (codes["operator"] == "In"):
                affected.add(label(document["kind"], KubeObject.from_dict(document)))
    return (Affected(workload.label) for workload in workloads(cluster) if workload.label in affected)


def pod_os(cluster: Cluster) -> Iterator[Affected]:
    """Find workloads that name another operating system, but whose node selector allows Linux nodes."""
    for name, pod, nodes in workloads(cluster):
        selects_linux = pod.spec.node_selector.get(OS_LABEL, admission.NODE_OS) == admission.NODE_OS
        if admission.os_rejection(pod) and selects_linux:
            yield Affected(name, breaks=bool(nodes))


def apparmor(cluster: Cluster) -> Iterator[Affected]:
    """Find workloads that need AppArmor, and their nodes that lack AppArmor or a required profile.

    A workload without running pods is checked against all nodes.
    """
    for name, pod, nodes in workloads(cluster):
        if admission.needs_apparmor(pod):
            yield Affected(name)
            profiles = {context.apparmor_profile for context in security_contexts(pod)} - {""}
            for node, facts in cluster.facts(nodes or [node.name for node in cluster.nodes]):
                if facts.values("apparmor_enabled") != ["Y"] or not facts.values("apparmor_parser"):
                    yield Affected(f"{name}: {node} has no AppArmor", breaks=bool(nodes))
                elif missing := profiles - set(facts.values("apparmor_profile")):
                    yield Affected(f"{name}: {node} has not loaded {min(missing)}", breaks=bool(nodes))


def selinux(cluster: Cluster) -> Iterator[Affected]:
    """Find workloads that set seLinuxOptions."""
    for name, pod, _ in workloads(cluster):
        if any(context.selinux for context in security_contexts(pod)):
            yield Affected(name)


def init_containers(cluster: Cluster) -> Iterator[Affected]:
    """Find workloads with init containers other than sidecars. Compose projects are skipped."""
    for name, pod, _ in workloads(cluster):
        if len(pod.spec.init_containers) > len(sidecars(pod)) and PROJECT not in pod.metadata.labels:
            yield Affected(name)


def host_network_probes(cluster: Cluster) -> Iterator[Affected]:
    """Find hostNetwork workloads with a network probe or hook that does not set `host`."""
    for name, pod, _ in workloads(cluster):
        if not pod.spec.host_network:
            continue
        for container in (*pod.spec.containers, *sidecars(pod)):
            if any(not action.get("host") for action in _network_actions(container)):
                yield Affected(name)


def _network_actions(container: Container) -> Iterator[Document]:
    """Yield the HTTP, TCP and gRPC actions of a container's probes and hooks."""
    fields = container.to_dict()
    fields |= fields.get("lifecycle", {})
    for name in PROBES_AND_HOOKS:
        handler = fields.get(name, {})
        for protocol in ("httpGet", "tcpSocket", "grpc"):
            if handler.get(protocol):
                yield handler[protocol]


def private_images(cluster: Cluster) -> Iterator[Affected]:
    """Find pods without pull Secrets that use the same image as a pod with pull Secrets.

    This reads pods instead of templates, because pods include the pull Secrets of their service account.
    """
    pods = running_pods(cluster)
    uses = [(pod, container.image) for pod in pods for container in (*pod.spec.init_containers, *pod.spec.containers)]
    with_credentials = {image for pod, image in uses if pod.spec.image_pull_secrets}
    for pod, image in uses:
        if image in with_credentials and not pod.spec.image_pull_secrets:
            yield Affected(f"{label('pod', pod)}: other pods have credentials for {image}")


def compose(cluster: Cluster) -> Iterator[Affected]:
    """Find the projects that `steer compose` has started."""
    for _, pod, _ in workloads(cluster):
        if project := pod.metadata.labels.get(PROJECT):
            yield Affected(f"project {project}")


def sidecar_storage(cluster: Cluster) -> Iterator[Affected]:
    """Find workloads in which only sidecars limit ephemeral storage, and such pods that already exceed a limit."""
    for name, pod, _ in workloads(cluster):
        if _has_only_sidecar_limits(pod):
            yield Affected(name)
    for pod in running_pods(cluster):
        if not _has_only_sidecar_limits(pod):
            continue
        if message := storage.exceeded(pod, _disk_usage(cluster, pod), {}):
            yield Affected(f"{label('pod', pod)}: {message}", breaks=True)


def _has_only_sidecar_limits(pod: Pod) -> bool:
    in_sidecar = any(storage.RESOURCE in sidecar.resources.limits for sidecar in sidecars(pod))
    in_regular = any(storage.RESOURCE in container.resources.limits for container in pod.spec.containers)
    return in_sidecar and not in_regular


def _disk_usage(cluster: Cluster, pod: Pod) -> dict[str, int]:
    """Return the bytes that each container's files and logs use."""
    usage = {}
    for stats in cluster.summary(pod.spec.node_name).get("pods", ()):
        if stats["podRef"]["uid"] != pod.uid:
            continue
        for container in stats["containers"]:
            files_bytes = container.get("rootfs", {}).get("usedBytes", 0)
            logs_bytes = container.get("logs", {}).get("usedBytes", 0)
            usage[container["name"]] = files_bytes + logs_bytes
    return usage


def policy_sandbox(cluster: Cluster) -> Iterator[Affected]:
    """Find PythonPolicies that call or import one of the `IO_NAMES`."""
    for policy in cluster.all("pythonpolicies"):
        names = set()
        for node in ast.walk(ast.parse(policy["spec"]["source"])):
            match node:
                case ast.Call(ast.Name(name) | ast.Attribute(attr=name)) | ast.alias(name) | ast.ImportFrom(str(name)):
                    names.add(name)
        if suspects := names & IO_NAMES:
            yield Affected(f"pythonpolicy/{policy['metadata']['name']} uses {', '.join(sorted(suspects))}", breaks=True)


def _expressions(value: object, field: str = "") -> Iterator[str]:
    if isinstance(value, dict):
        for key, child in value.items():
            yield from _expressions(child, key)
    elif isinstance(value, list):
        for child in value:
            yield from _expressions(child)
    elif isinstance(value, str) and field in CEL_FIELDS:
        yield value


def cel_expressions(cluster: Cluster) -> Iterator[Affected]:
    for document in _documents_of(cluster, CEL_KINDS):
        for text in _expressions(document):
            if VARIABLE_TEST.search(text) or ("type(" in text and COLLECTION_TYPE.search(text)):
                yield Affected(label(document["kind"], KubeObject.from_dict(document)))
