"""Records Kubernetes Events about pods and the node, with the kubelet's wording.

A repeated event increments the count of the existing Event. Only recent events are remembered, so the count restarts
for older ones, and after an agent restart. An Event's name ends with the time of its first occurrence in hexadecimal
nanoseconds, so a pod's events sort chronologically, together with the scheduler's.
"""

from __future__ import annotations

import logging
from collections import OrderedDict
from collections.abc import Callable, Mapping
from dataclasses import dataclass

import msgspec

from steersman.clock import Clock, nanoseconds, rfc3339
from steersman.types.core import Pod

log = logging.getLogger(__name__)

CACHE_SIZE = 1_024  # distinct events whose counts are remembered; a busy node has a few per pod
COMPONENT = "kubelet"  # the name that tools know the node's agent by

Annotations = Mapping[str, str] | None


@dataclass(slots=True)
class _EventSeries:
    name: str
    first: str
    count: int


class EventRecorder:
    """Makes Event documents and hands each to `sink`."""

    def __init__(self, node_name: str, clock: Clock, sink: Callable[[bytes], None]) -> None:
        self._node = node_name
        self._clock = clock
        self._sink = sink
        self._seen: OrderedDict[tuple[str, ...], _EventSeries] = OrderedDict()
        self._stamp = 0
        self._lasting: dict[tuple[str, str], Callable[[], bool]] = {}  # by reason and message

    def pod(
        self,
        pod: Pod,
        reason: str,
        message: str,
        *,
        warning: bool = False,
        container: str = "",
        init: bool = False,
        annotations: Annotations = None,
    ) -> None:
        """Record an event about a pod, or about one of its containers."""
        reference = {
            "kind": "Pod",
            "apiVersion": "v1",
            "namespace": pod.namespace,
            "name": pod.name,
            "uid": pod.uid,
            "resourceVersion": pod.metadata.resource_version,
        }
        if container:
            ephemeral = any(spec.name == container for spec in pod.spec.ephemeral_containers)
            kind = "ephemeralContainers" if ephemeral else "initContainers" if init else "containers"
            reference["fieldPath"] = f"spec.{kind}{{{container}}}"
        self._record(reference, pod.namespace, reason, message, warning=warning, annotations=annotations)

    def about(self, reference: Mapping[str, str], reason: str, message: str, *, warning: bool = False) -> None:
        """Record an event about any object in a namespace."""
        self._record(dict(reference), reference["namespace"], reason, message, warning=warning)

    def node(self, reason: str, message: str, *, warning: bool = False, annotations: Annotations = None) -> None:
        """Record an event about the node itself; such events live in the namespace default."""
        reference = {"kind": "Node", "apiVersion": "v1", "name": self._node, "uid": self._node}
        self._record(reference, "default", reason, message, warning=warning, annotations=annotations)

    def lasting(self, reason: str, message: str, persists: Callable[[], bool]) -> None:
        """Log and record a warning about the node, unless it is known. `repeat_lasting` repeats it while it `persists`."""
        if (reason, message) not in self._lasting:
            log.warning("%s", message)
            self.node(reason, message, warning=True)
        self._lasting[reason, message] = persists

    def repeat_lasting(self) -> None:
        """Record the warnings whose cause persists again, before their Events expire."""
        self._lasting = {warning: persists for warning, persists in self._lasting.items() if persists()}
        for reason, message in self._lasting:
            self.node(reason, message, warning=True)

    def _record(
        self,
        reference: dict[str, str],
        namespace: str,
        reason: str,
        message: str,
        *,
        warning: bool,
        annotations: Annotations = None,
    ) -> None:
        key = (reference["kind"], reference["uid"], reference.get("fieldPath", ""), reason, message)
        when = self._clock.now()
        now = rfc3339(when)
        series = self._seen.get(key)
        if series is None:
            self._stamp = max(self._stamp + 1, nanoseconds(when))
            series = self._seen[key] = _EventSeries(f"{reference['name']}.{self._stamp:016x}", now, 0)
        series.count += 1
        self._seen.move_to_end(key)
        if len(self._seen) > CACHE_SIZE:
            self._seen.popitem(last=False)
        metadata = {"name": series.name, "namespace": namespace}
        self._sink(
            msgspec.json.encode(
                {
                    "apiVersion": "v1",
                    "kind": "Event",
                    "metadata": {**metadata, "annotations": annotations} if annotations else metadata,
                    "involvedObject": reference,
                    "reason": reason,
                    "message": message[:1024],  # the API's limit
                    "type": "Warning" if warning else "Normal",
                    "source": {"component": COMPONENT, "host": self._node},
                    "reportingComponent": COMPONENT,
                    "reportingInstance": self._node,
                    "firstTimestamp": series.first,
                    "lastTimestamp": now,
                    "count": series.count,
                }
            )
        )
