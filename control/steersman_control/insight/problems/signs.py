"""Reads from the health of objects what is wrong, and to which workload or node each problem belongs.

Health is `wrong` for a moment in many ordinary situations: a Service is created before its pods, a new pod waits for
the old one's place, or a node joins. Only a sign that `is_certain` proves a failure at once. The others must last.

A failed Job or pod stays `wrong` for as long as it is kept, but its failure is over. It therefore counts only at the
write that reports the failure (`past.py`), and not in a survey. Such writes also show the problems that start and end
between two surveys.
"""

from __future__ import annotations

import datetime as dt
import re
from collections.abc import Iterable, Iterator, Sequence
from typing import Final, NamedTuple

import msgspec

from steersman.types import Event, Job, KubeObject, Node, Pod
from steersman_control.insight.health import Cluster, Health, Reason, State
from steersman_control.insight.health.cluster import last_seen, time_of
from steersman_control.insight.health.containers import SHUTDOWN_CODES
from steersman_control.insight.health.relations import workload_of
from steersman_control.insight.health.snapshot import name_of
from steersman_control.insight.problems.record import Container, Subject, milliseconds
from steersman_control.insight.ref import Ref
from steersman_control.registry import Registry, Resource
from steersman_control.store import interface as store

REBOOTED: Final = "Rebooted"  # Kubernetes' reason. A quick reboot changes no condition.
CERTAIN_FOR_POD: Final = (
    Reason.CRASH_LOOPING,
    Reason.FAILED,
    Reason.IMAGE_PULL,
    Reason.NODE_NOT_READY,
    Reason.OUT_OF_MEMORY,
)
WORKED_S: Final = 60  # a program that fails sooner, and only once, has usually waited for another one
SILENT_NODE: Final = "NodeStatusUnknown"  # the reason of its Ready condition
# A write is judged only if it adds one of these to its object. That costs far less than decoding every write.
MARKERS: Final = {
    "v1/Pod": (b'"phase":"Failed"', b'BackOff"', b'"ErrImagePull"'),
    "batch/v1/Job": (b'"type":"Failed"',),
    "v1/Node": (SILENT_NODE.encode(),),
}
_RESTARTS: Final = re.compile(rb'"restartCount":[1-9][0-9]{0,9}')
_BOOT_ID: Final = re.compile(rb'"bootID":"[^"]{1,64}"')
_NAME: Final = re.compile(r"[A-Za-z0-9][A-Za-z0-9.:_-]{0,252}")  # an owner reference can have any text as its name
_WARNING: Final = re.compile(r"[A-Z][A-Za-z0-9]{0,47}")  # so can an event as its reason


class Sign(NamedTuple):
    """An object that is not fine.

    Attributes:
        subject: the object in which the problem starts.
        source: the object that shows it.
        reason: empty if the source is not wrong, but still waiting.
        workload: the workload of a pod that a node's problem affects.
    """

    subject: Subject
    source: Subject
    reason: str
    is_certain: bool = False
    container: Container | None = None
    workload: str = ""


class Failure(NamedTuple):
    """A write that reported a failure."""

    sign: Sign
    time: int
    revision: int


class Warned(NamedTuple):
    """A Warning event, without its message."""

    kind: str
    name: str
    reason: str
    time: int


def of_kind(
    registry: Registry, resource: Resource, problems: Iterable[tuple[Ref, Health]], cluster: Cluster
) -> Iterator[Sign]:
    """Yield the signs of the objects of a kind that are not fine."""
    for ref, health in problems:
        if name_of(resource) == "batch/v1/CronJob" and health.reason is Reason.FAILED:
            continue  # its last Job has failed
        obj = _typed(resource, ref, cluster)
        has_finished = obj.finished if isinstance(obj, Pod) else isinstance(obj, Job) and obj.status.finished
        if not has_finished and (sign := of_health(registry, resource, ref, health, cluster)):
            yield sign


def may_report_failure(resource: Resource, write: store.Event) -> bool:
    """Whether a write is worth judging. This decodes nothing."""
    markers = MARKERS.get(name_of(resource))
    if markers is None or write.deleted or write.value is None:
        return False
    before = write.previous.value if write.previous is not None else b""
    if resource.kind == Job.KIND and not before:
        return False  # a restore or an undo has created a Job that failed earlier
    has_restarted = bool(before) and _RESTARTS.findall(write.value) != _RESTARTS.findall(before)
    if has_restarted or any(marker in write.value and marker not in before for marker in markers):
        return b'"deletionTimestamp":' not in write.value
    return resource.kind == Node.KIND and has_rebooted(write.value, before)


def has_rebooted(node: bytes, before: bytes = b"") -> bool:
    """Whether two versions of a Node have different boot IDs."""
    new_id = _BOOT_ID.findall(node)
    old_id = _BOOT_ID.findall(before)
    return bool(new_id and old_id and new_id != old_id)


def of_restart(pod: Pod, before: Pod, cluster: Cluster) -> Health | None:
    """Judge the run that a container has just ended. Its pod is healthy again at once, so no survey shows that."""
    counts = {status.name: status.restart_count for status in before.status.container_statuses}
    for status in pod.status.container_statuses:
        run = status.last_state.terminated
        if run is None or status.restart_count <= counts.get(status.name, 0):
            continue
        started = time_of(run.started_at)
        finished = time_of(run.finished_at)
        has_worked = started is not None and finished is not None and (finished - started).total_seconds() >= WORKED_S
        has_crashed = has_worked and run.reason == "Error" and run.exit_code not in SHUTDOWN_CODES
        if has_crashed or run.reason == "OOMKilled":
            reason = Reason.FAILED if has_crashed else Reason.OUT_OF_MEMORY
            return Health(State.WRONG, reason, origin=workload_of(pod, cluster))
    return None


def warnings(events: Sequence[store.KeyValue], namespace: str, now: dt.datetime) -> list[Warned]:
    """Return the warnings about the objects of a namespace, oldest first."""
    warned = []
    for kv in events:
        if b'"Warning"' not in kv.value:
            continue
        try:
            event = Event.decode(kv.value)
        except msgspec.DecodeError:
            continue
        about = event.involved_object
        if event.type == "Warning" and about.namespace == namespace and _WARNING.fullmatch(event.reason):
            warned.append(Warned(about.kind, about.name, event.reason, milliseconds(time_of(last_seen(event)) or now)))
    return sorted(warned, key=lambda warning: warning.time)


def of_health(registry: Registry, resource: Resource, ref: Ref, health: Health, cluster: Cluster) -> Sign | None:
    """Return None if the problem starts in another namespace, which has its own record."""
    source = Subject.of(resource, ref.name)
    origin = health.origin or ref
    is_of_node = origin == Ref.node(origin.name)
    if origin.namespace != ref.namespace and not is_of_node:
        return None
    subject = source if origin == ref else _subject(registry, origin) or source
    if health.state is not State.WRONG:
        return Sign(subject, source, "")
    sign = Sign(subject, source, str(health.reason))
    match _typed(resource, ref, cluster):
        case Pod() as pod if subject.is_node:
            workload = _subject(registry, workload_of(pod, cluster)) or source
            label = f"{workload.kind.lower()}/{workload.name}"
            return sign._replace(is_certain=health.reason in CERTAIN_FOR_POD, workload=label)
        case Pod() as pod:
            return sign._replace(is_certain=health.reason in CERTAIN_FOR_POD, container=_failing_container(pod))
        case Job() as job:
            return sign._replace(is_certain=job.status.finished)
        case Node() as node:
            ready = node.condition("Ready")
            return sign._replace(is_certain=ready is not None and ready.reason == SILENT_NODE)
    return sign


def _typed(resource: Resource, ref: Ref, cluster: Cluster) -> KubeObject | None:
    for kind in (Pod, Job, Node):
        if name_of(kind) == name_of(resource):
            return cluster.objects.get(kind, ref.namespace, ref.name)
    return None


def _subject(registry: Registry, origin: Ref) -> Subject | None:
    """Return None if an owner reference names something that cannot exist."""
    for resource in [*registry.by_prefix.values()]:
        if resource.kind == origin.kind and origin == Ref.to(resource.api_version, *origin[:3]):
            can_exist = resource.namespaced == bool(origin.namespace) and _NAME.fullmatch(origin.name)
            return Subject.of(resource, origin.name) if can_exist else None
    return None


def _failing_container(pod: Pod) -> Container | None:
    """Return the first container that has run, and has failed or is not ready."""
    for status in (*pod.status.init_container_statuses, *pod.status.container_statuses):
        run = status.state.terminated
        has_failed = run is not None and run.exit_code != 0
        is_restarting = run is None and status.last_state.terminated is not None
        is_unready = not status.ready and (is_restarting or status.state.running is not None)
        if (has_failed or is_unready) and _NAME.fullmatch(status.name):
            return Container(pod.name, pod.uid, status.name)
    restarted = max(pod.status.container_statuses, key=lambda status: status.restart_count, default=None)
    if restarted is not None and restarted.restart_count and _NAME.fullmatch(restarted.name):
        return Container(pod.name, pod.uid, restarted.name)
    return None
