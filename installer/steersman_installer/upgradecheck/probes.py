"""The check of hostNetwork pods whose probes and hooks pass only at 127.0.0.1."""

from __future__ import annotations

import json
import re
from collections import defaultdict
from collections.abc import Collection, Iterator
from typing import Final

from steersman.document import Document
from steersman.types import KubeObject
from steersman_common.text.shell import shell_command
from steersman_installer.upgradecheck import workloads
from steersman_installer.upgradecheck.state import Affected, Cluster, label

REASON: Final = "ListensOnLoopback"  # the agent repeats this event for as long as a probe needs 127.0.0.1
PERIODIC: Final = (("livenessProbe",), ("readinessProbe",))
OCCASIONAL: Final = (("startupProbe",), ("lifecycle", "postStart"), ("lifecycle", "preStop"))
PATCHABLE: Final = ("DaemonSet", "Deployment", "StatefulSet")


def loopback_probes(cluster: Cluster) -> Iterator[Affected]:
    """Find the pods that rely on 127.0.0.1, and those with a port that is used too rarely for the event to tell."""
    reported = defaultdict(set)
    for event in cluster.all("events"):
        if event.get("reason") == REASON and (port := re.match(r"Port (\d+)", event.get("message", ""))):
            reported[event["involvedObject"].get("uid")].add(int(port[1]))
    owners = {item["metadata"]["uid"]: item for kind in workloads.KINDS for item in cluster.all(kind.partition(".")[0])}
    for pod in workloads.running_pods(cluster):
        if not pod.spec.host_network:
            continue
        spec = owners[pod.uid]["spec"]
        workload = _top_level(owners[pod.uid], owners)
        name = label(workload["kind"], KubeObject.from_dict(workload))
        if ports := reported[pod.uid]:
            yield Affected(f"{name}, port {_listed(ports)}: {_fix(workload, spec, ports)}", breaks=True)
        elif ports := _ports(spec, OCCASIONAL) - _ports(spec, PERIODIC):
            yield Affected(f"{name}, if port {_listed(ports)} of its startup probe or hook listens only on 127.0.0.1")


def _top_level(document: Document, owners: dict[str, Document]) -> Document:
    for _ in range(2):  # as in Pod, ReplicaSet, Deployment
        if controller := KubeObject.from_dict(document).metadata.controller:
            document = owners.get(controller.uid, document)
    return document


def _actions(spec: Document, places: Collection[tuple[str, ...]]) -> Iterator[tuple[str, str, tuple[str, ...], int]]:
    """Yield the list and the name of the container, the path and the port of each action that goes to the pod's IP."""
    for field in ("initContainers", "containers"):
        for container in spec.get(field, ()):
            named = {port.get("name"): port["containerPort"] for port in container.get("ports", ())}
            for place in places:
                handler = container
                for step in place:
                    handler = handler.get(step) or {}
                for kind in ("httpGet", "tcpSocket", "grpc"):
                    if (action := handler.get(kind)) and not action.get("host"):
                        yield field, container["name"], (*place, kind), named.get(action["port"], action["port"])


def _ports(spec: Document, places: Collection[tuple[str, ...]]) -> set[int]:
    return {port for *_, port in _actions(spec, places)}


def _fix(workload: Document, spec: Document, ports: Collection[int]) -> str:
    containers: dict[tuple[str, str], Document] = {}
    for field, name, path, port in _actions(spec, (*PERIODIC, *OCCASIONAL)):
        if port not in ports:
            continue
        if path[-1] == "grpc":
            return "a gRPC probe has no host, so make the program listen on the pod's IP"
        action = containers.setdefault((field, name), {"name": name})
        for step in path:
            action = action.setdefault(step, {})
        action["host"] = "127.0.0.1"
    if workload["kind"] not in PATCHABLE or not containers:
        return "set `host: 127.0.0.1` in the manifest's probes and hooks, and recreate the pod"
    patched = defaultdict(list)
    for (field, _), container in containers.items():
        patched[field].append(container)
    patch = json.dumps({"spec": {"template": {"spec": patched}}}, separators=(",", ":"))
    metadata = workload["metadata"]
    target = f"{workload['kind'].lower()}/{metadata['name']}"
    return shell_command("steer patch {} -p {}", target, patch, namespace=metadata["namespace"])


def _listed(ports: Collection[int]) -> str:
    return ", ".join(sorted(map(str, ports)))
