"""Observes things that run, but badly or with risky settings. Only measured harm is a warning, and the rest are notes.

When a pod fails for an unknown reason, its notes become evidence. A stall is time in which all tasks waited for a resource.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from itertools import chain, pairwise
from typing import Final

from steersman import quantity
from steersman.answers import Finding
from steersman.document import Document
from steersman.types import Deployment, Node, Pod, Service
from steersman.types.core import Container
from steersman_common.network.virtualaddresses import without_placeholder
from steersman_common.nodes.inspections import ContainerLoad, MisplacedData, NodeLoad, PodLoad, Stall
from steersman_common.pods.references import claim_name, claim_names
from steersman_common.wellknown import APP_INSTANCE_LABEL
from steersman_control.insight.health.services import has_address_as_name
from steersman_control.insight.ref import Ref
from steersman_control.insight.why.cause import Cause
from steersman_control.insight.why.clues import composevariables, graph
from steersman_control.insight.why.clues.ignored import IGNORE, rules_of
from steersman_control.insight.why.cluster.view import View
from steersman_control.insight.why.explanation import Explanation, Field, Grade, listed, note, wrong
from steersman_control.insight.why.fixes import Fix, Remedy, advise, fix_spec
from steersman_control.insight.why.observe.applications import dependencies
from steersman_control.insight.why.observe.network import services
from steersman_control.insight.why.observe.objects import configuration
from steersman_control.insight.why.observe.pods import pods
from steersman_control.insight.why.observe.pods.listeners import target_port
from steersman_control.insight.why.observe.scheduling import crowding

HARMFUL: Final = (
    "cpu-throttled",
    "data-outside-claim",
    "memory-stall",
    "node-memory-stall",
    "conntrack-full",
    "flapping-readiness",
)
OF_BUSY_NODES: Final = ("cpu-stall", "disk-stall")  # too common to be evidence for a failure
WRONG_VALUE: Final = "may have a wrong setting"
THROTTLED_SHARE: Final = 0.25  # of the CPU periods, as in the common alert CPUThrottlingHigh
MIN_THROTTLED_PERIODS: Final = 50  # a period is 100 ms; an idle container's probes cause fewer throttled periods
FULL_SHARE: Final = 0.9  # memory and the conntrack table count as full at this fraction of their limit
STALLED: Final = Stall(last_10s=30, last_60s=10)  # both must be reached, so that past stalls and bursts do not count
MIN_ZOMBIES: Final = 100
FLAPS: Final = 3  # readiness is flapping after this many losses within FLAP_WINDOW_S
FLAP_WINDOW_S: Final = 600
MAX_WRITES: Final = 40  # the most versions of a pod that are decoded


def examine(view: View, document: Document) -> Iterator[Explanation]:
    """Yield each hazard of a built-in object once, also if several pods have it."""
    skipped = rules_of(document)
    hazards = of_pods(view, pods.running(view, document))
    name = document["metadata"]["name"]
    match document["kind"]:
        case "Deployment":
            hazards = chain(_of_deployment(view, document), hazards)
        case "Service":
            hazards = _of_service(view, without_placeholder(Service.from_dict(document)))
        case "Node" if Node.from_dict(document).ready and isinstance(load := view.nodes.node_load(name), NodeLoad):
            hazards = _of_node(name, load)
        case "ConfigMap" | "Secret":
            hazards = (_hazard(WRONG_VALUE, *trap) for trap in configuration.mistakes_in(view, document))
    for hazard in hazards:
        if hazard.rule not in skipped:
            skipped.add(hazard.rule)
            hint = Finding(text=f"if this is intended, add the annotation {IGNORE}={hazard.rule}")
            yield hazard.behind(hazard.state, hint)


def _hazard(state: str, cause: Cause, remedy: Remedy, *fields: Field) -> Explanation:
    """A hazard, which users can turn off by the code of its cause."""
    grade = Grade.DEGRADED if cause.code in HARMFUL else Grade.NOTE
    return replace(note(state, cause, remedy, *fields), rule=cause.code, grade=grade)


def of_pods(view: View, running: Sequence[Pod], *, failing: bool = False) -> Iterator[Explanation]:
    """Yield the hazards of pods. With `failing`, also their outdated configuration."""
    for pod, reply in zip(running, view.nodes.pod_loads(running), strict=True):
        load = reply if isinstance(reply, PodLoad) else PodLoad()
        workload = pods.workload_of(view, pod)
        hazards = list(configuration.outdated(view, pod, workload)) if failing else []
        if lookups := dependencies.failed_lookups(view, pod, load):
            hazards.append(replace(lookups, rule="failed-lookups"))
        hazards += (_of_misplaced(pod, data, workload) for data in load.misplaced)
        hazards += (_hazard(WRONG_VALUE, *trap) for trap in configuration.mistakes(view, pod))
        containers = (*pod.spec.containers, *pod.spec.init_containers)
        for container in containers:
            hazards += _of_variables(view, pod, container, workload)
            hazards += _of_load(view, pod, container, workload, load.containers.get(container.name, ContainerLoad()))
        paths = (
            graph.settings(view, graph.key(view, "Pod", pod.namespace, pod.name)) if failing or claim_names(pod) else {}
        )
        mounted = {name for path, name in paths.items() if "].volume" in path and path.endswith(".name")}
        for volume in pod.spec.volumes:
            if volume.name not in mounted and ((claim := claim_name(pod.name, volume)) or failing):
                cause = Cause(
                    "unmounted-claim",
                    "no container mounts volume {volume}{with_claim}",
                    volume=volume.name,
                    with_claim=claim and f" (PersistentVolumeClaim {claim})",
                )
                fix = Fix("add it to a container's volumeMounts, after copying the files that you need", workload)
                hazards.append(_hazard("stores nothing in its claim", cause, fix))
        yield from (replace(hazard, pod=pod) for hazard in hazards)
        for hazard in _of_node(pod.spec.node_name, load.node):
            yield replace(hazard, origin=Ref.node(pod.spec.node_name))


def _of_deployment(view: View, document: Document) -> Iterator[Explanation]:
    deployment = Deployment.from_dict(document)
    running = [pod for pod in pods.members(view, document) if not (pod.finished or pod.deleting)]
    if other := crowding.better_node(view, deployment, running):
        pod = running[0]
        cause = Cause(
            "replicas-on-one-node",
            "all its {count} replicas share one node, {node}, although {other} could run some",
            count=deployment.spec.replicas,
            node=pod.spec.node_name,
            other=other,
        )
        remedy = advise(
            "delete one pod, so that its replacement starts on another node",
            "steer delete pod {}",
            pod.name,
            namespace=pod.namespace,
        )
        yield _hazard("would not survive the loss of a node", cause, remedy)


def _of_misplaced(pod: Pod, data: MisplacedData, workload: str) -> Explanation:
    cause = Cause(
        "data-outside-claim",
        "container {container} writes to its image's VOLUME {paths}, while its claim {claim} at {claim_path} is empty",
        container=data.container,
        paths=listed(data.paths),
        claim=data.claim,
        claim_path=data.claim_path,
    )
    # No patch, and no command: the edit replaces the pod, and so deletes the files.
    remedy = (
        f"copy these files to {data.claim_path} in pod {pod.name} while nothing writes to them, and only then mount the "
        f"claim at the VOLUME's path in {workload}"
    )
    return _hazard("will lose its data when it restarts", cause, remedy)


def _of_variables(view: View, pod: Pod, container: Container, workload: str) -> Iterator[Explanation]:
    names = [variable.name for variable in container.env]
    for index, variable in enumerate(container.env):
        for bracket, name in re.findall(r"(?<!\$)\$([({])(\w+)[)}]", variable.value):
            if bracket == "(" and name in names and names.index(name) > index:
                cause = Cause(
                    "variable-order",
                    "$({name}) in variable {variable} does not get its value, because {name} is defined later",
                    name=name,
                    variable=variable.name,
                )
                yield _hazard(WRONG_VALUE, cause, Fix(f"move {name} before it", workload))
            elif bracket == "{" and name in names[:index] and len(variable.value.split()) == 1:  # not a script
                cause = Cause(
                    "shell-syntax",
                    "variable {variable} contains ${{{name}}}, and Kubernetes expands only $({name})",
                    variable=variable.name,
                    name=name,
                )
                yield _hazard(WRONG_VALUE, cause, Fix(f"write $({name})", workload))
    limit = container.resources.limits.get("memory")
    words = " ".join((*composevariables.values(view, pod, container).values(), *container.command, *container.args))
    for flag, size, unit in re.findall(r"(-Xmx(\d{1,6})([mMgG]))\b", words)[-1:]:
        if limit and quantity.units(f"{size}{unit.upper()}i") >= quantity.units(limit):
            cause = Cause(
                "heap-above-limit",
                "the Java heap of container {container} ({flag}) does not fit into its memory limit of {limit}",
                container=container.name,
                flag=flag,
                limit=limit,
            )
            fix = Fix("replace -Xmx with -XX:MaxRAMPercentage=75, or raise the limit", workload)
            yield _hazard("may run out of memory", cause, fix)


def _stalled(stalls: Mapping[str, Stall], resource: str) -> float:
    """Return the percentage of the last 10 seconds that a serious stall took, or 0."""
    stall = stalls.get(resource, Stall())
    is_serious = stall.last_10s >= STALLED.last_10s and stall.last_60s >= STALLED.last_60s
    return stall.last_10s if is_serious else 0


def _of_load(view: View, pod: Pod, container: Container, workload: str, load: ContainerLoad) -> Iterator[Explanation]:
    def hazard(state: str, cause: Cause, text: str, *paths: str) -> Explanation:
        fields = (Field.of(pod, container, path) for path in paths)
        return _hazard(state, cause, Fix(text, workload), *fields)

    memory, cpu = (container.resources.limits.get(resource) for resource in ("memory", "cpu"))
    if memory and 0 < FULL_SHARE * load.memory_limit <= load.memory_bytes:
        cause = Cause(
            "memory-near-limit",
            "container {container} uses {share:.0%} of its memory limit of {limit}, without caches",
            container=container.name,
            share=load.memory_bytes / load.memory_limit,
            limit=memory,
        )
        yield hazard("may run out of memory", cause, "raise the limit", "resources.limits.memory")
    if cpu and load.throttled_periods >= max(MIN_THROTTLED_PERIODS, THROTTLED_SHARE * load.periods):
        cause = Cause(
            "cpu-throttled",
            "container {container} was throttled in {share:.0%} of its recent CPU periods, by its limit of {limit}",
            container=container.name,
            share=load.throttled_periods / load.periods,
            limit=cpu,
        )
        throttled = hazard("is slow", cause, "raise the limit", "resources.limits.cpu")
        yield throttled if container.ports else replace(throttled, grade=Grade.NOTE)  # no client waits for it
    if percent := _stalled(load.stalls, "memory"):
        cause = Cause(
            "memory-stall",
            "container {container} spent {percent:.0f}% of the last 10 seconds waiting for memory",
            container=container.name,
            percent=percent,
        )
        yield hazard("is slow", cause, "give it more memory", "resources.limits.memory")
    if percent := _stalled(load.stalls, "io"):
        cause = Cause(
            "disk-stall",
            "container {container} spent {percent:.0f}% of the last 10 seconds waiting for disk I/O",
            container=container.name,
            percent=percent,
        )
        yield hazard("is slow", cause, "use a faster disk, or a node with less I/O")
    if not (cpu and (load.throttled_periods or not load.periods)) and (percent := _stalled(load.stalls, "cpu")):
        cause = Cause(
            "cpu-stall",
            "container {container} spent {percent:.0f}% of the last 10 seconds waiting for a free CPU on node {node}",
            container=container.name,
            percent=percent,
            node=pod.spec.node_name,
        )
        yield hazard("is slow", cause, "request more CPU")
    if load.zombies >= MIN_ZOMBIES:
        cause = Cause(
            "zombies",
            "container {container} has {zombies} zombie processes, which their parent does not reap",
            container=container.name,
            zombies=load.zombies,
        )
        yield hazard("leaks process IDs", cause, "start the program through an init process such as tini")
    writes = view.current_writes(*graph.key(view, "Pod", pod.namespace, pod.name)) if container.readiness_probe else ()
    states = [
        (status.ready, (status.container_id, status.restart_count))
        for write in writes[:MAX_WRITES]
        if (view.now - write.time).total_seconds() < FLAP_WINDOW_S
        for status in Pod.decode(write.kv.value).status.container_statuses
        if status.name == container.name and status.state.running is not None
    ]
    # Count changes from ready to unready without a restart. The states are newest first.
    flaps = sum(not ready and before == (True, run) for (ready, run), before in pairwise(states))
    if flaps >= FLAPS:
        cause = Cause(
            "flapping-readiness",
            "container {container} became unready {flaps} times in {minutes} minutes",
            container=container.name,
            flaps=flaps,
            minutes=FLAP_WINDOW_S // 60,
        )
        text = "read the probe's failures in the pod's events, or raise its failureThreshold"
        yield hazard("is only intermittently ready", cause, text, "readinessProbe")


def _of_node(node: str, load: NodeLoad) -> Iterator[Explanation]:
    if 0 < FULL_SHARE * load.max_connections <= load.connections:
        cause = Cause(
            "conntrack-full",
            "the connection tracking table of node {node} is {share:.0%} full",
            node=node,
            share=load.connections / load.max_connections,
        )
        remedy = f"reuse connections, or set net.netfilter.nf_conntrack_max={2 * load.max_connections} on the node"
        yield _hazard("may lose new connections", cause, remedy)
    if percent := _stalled(load.stalls, "memory"):
        cause = Cause(
            "node-memory-stall",
            "the processes of node {node} spent {percent:.0f}% of the last 10 seconds waiting for memory",
            node=node,
            percent=percent,
        )
        yield _hazard("is slow", cause, "add memory to the node, or move pods off it")


def _of_service(view: View, service: Service) -> Iterator[Explanation]:
    spec = service.spec
    backends = services.endpoints(view, service) if service.spec.selector else []
    if has_address_as_name(service):
        cause = Cause(
            "external-name-address",
            "its externalName {external_name} is an IP address, which DNS treats as a host name",
            external_name=spec.external_name,
        )
        fix = fix_spec("use a host name, or the type ClusterIP with an EndpointSlice", service)
        yield replace(wrong("does not resolve", cause, fix), rule="external-name-address", if_needed=True)
    if untranslated := headless_port(service, backends):
        yield untranslated
    for key in (APP_INSTANCE_LABEL, "release"):
        release = service.metadata.labels.get(key)
        releases = {pod.metadata.labels.get(key, "") for pod in backends}
        if release in releases and (others := sorted(releases - {release, ""})):
            cause = Cause(
                "mixed-releases", "its selector also matches the pods of release {releases}", releases=listed(others)
            )
            fix = fix_spec(f"add {key}={release} to the selector", service, selector={key: release})
            yield _hazard("mixes the pods of several releases", cause, fix)
    is_local = backends and (spec.type, spec.external_traffic_policy) == ("NodePort", "Local")
    if is_local and (empty := {node.name for node in view.list(Node)} - {pod.spec.node_name for pod in backends}):
        cause = Cause(
            "local-node-port",
            "its externalTrafficPolicy is Local, and none of its pods runs on {nodes}",
            nodes=listed(sorted(empty)),
        )
        text = "set the policy to Cluster, unless the pods need their clients' addresses"
        fix = fix_spec(text, service, externalTrafficPolicy="Cluster")
        yield _hazard("is reachable only at some nodes", cause, fix)


def headless_port(service: Service, backends: Sequence[Pod]) -> Explanation | None:
    ports = [(port.port, target_port(pod, port)) for pod in backends[:1] for port in service.spec.ports]
    if not (service.headless and ports) or any(target in (0, port) for port, target in ports):
        return None
    cause = Cause(
        "headless-port",
        "it is headless (clusterIP: None), so nothing translates its port {port} to the pods' port {target_port}",
        port=ports[0][0],
        target_port=ports[0][1],
    )
    return _hazard("is not reachable on its own port", cause, f"connect to port {ports[0][1]}")
