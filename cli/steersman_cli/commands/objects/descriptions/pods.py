"""Describes pods and pod templates: containers, environment and volumes."""

from __future__ import annotations

import datetime as dt

from steersman.document import Document
from steersman_cli.commands.objects.descriptions.page import (
    Page,
    age_of,
    condition_lines,
    controlled_by,
    field_lines,
    go_value,
    header,
    label_lines,
    long_time,
    pairs,
    selector_text,
)


def _state(page: Page, title: str, state: Document, level: int) -> None:
    if running := state.get("running"):
        page.put(title, "Running", level=level)
        page.put("Started", long_time(running.get("startedAt")), level=level + 1)
    elif ended := state.get("terminated"):
        page.put(title, "Terminated", level=level)
        for name, key in (
            ("Reason", "reason"),
            ("Message", "message"),
            ("Exit Code", "exitCode"),
            ("Signal", "signal"),
        ):
            if ended.get(key) is not None:
                page.put(name, str(ended[key]).rstrip("\n").split("\n"), level=level + 1)
        page.put("Started", long_time(ended.get("startedAt")), level=level + 1)
        page.put("Finished", long_time(ended.get("finishedAt")), level=level + 1)
    elif (waiting := state.get("waiting")) is not None:
        page.put(title, "Waiting", level=level)
        for name, key in (("Reason", "reason"), ("Message", "message")):
            if waiting.get(key):
                page.put(name, waiting[key], level=level + 1)


def _probe(probe: Document) -> str:
    if action := probe.get("httpGet"):
        address = f"{action.get('host', '')}:{action['port']}{action.get('path', '/')}"
        handler = f"http-get {action.get('scheme', 'HTTP').lower()}://{address}"
    elif action := probe.get("exec"):
        handler = f"exec {go_value(action.get('command', []))}"
    elif action := probe.get("tcpSocket"):
        handler = f"tcp-socket {action.get('host', '')}:{action['port']}"
    else:
        handler = f"grpc <pod>:{probe.get('grpc', {}).get('port', '')}"
    return (
        f"{handler} delay={probe.get('initialDelaySeconds', 0)}s timeout={probe.get('timeoutSeconds', 1)}s "
        f"period={probe.get('periodSeconds', 10)}s #success={probe.get('successThreshold', 1)} "
        f"#failure={probe.get('failureThreshold', 3)}"
    )


def _env_source(variable: Document) -> str:
    source = variable.get("valueFrom")
    if source is None:
        return str(variable.get("value", ""))
    for key, text in (("configMapKeyRef", "config map"), ("secretKeyRef", "secret")):
        if ref := source.get(key):
            reference = f"<set to the key '{ref['key']}' in {text} '{ref.get('name', '')}'>"
            return f"{reference}  Optional: {str(ref.get('optional', False)).lower()}"
    if ref := source.get("fieldRef"):
        return f" ({ref.get('apiVersion', 'v1')}:{ref['fieldPath']})"
    ref = source.get("resourceFieldRef", {})
    return f" ({ref.get('resource', '')})"


def _containers(page: Page, title: str, containers: list[Document], statuses: list[Document], level: int) -> None:
    by_name = {status["name"]: status for status in statuses}
    if not containers:
        return
    page.text(f"{title}:", level=level)
    for container in containers:
        status = by_name.get(container["name"], {})
        inner = level + 2
        page.text(f"{container['name']}:", level=level + 1)
        if status.get("containerID"):
            page.put("Container ID", status["containerID"], level=inner)
        page.put("Image", container.get("image", ""), level=inner)
        if status.get("imageID"):
            page.put("Image ID", status["imageID"], level=inner)
        ports = container.get("ports", [])
        if ports:
            page.put(
                "Ports" if len(ports) > 1 else "Port",
                ", ".join(f"{p['containerPort']}/{p.get('protocol', 'TCP')}" for p in ports),
                level=inner,
            )
            page.put(
                "Host Ports" if len(ports) > 1 else "Host Port",
                ", ".join(f"{p.get('hostPort', 0)}/{p.get('protocol', 'TCP')}" for p in ports),
                level=inner,
            )
        else:
            page.put("Port", "<none>", level=inner)
            page.put("Host Port", "<none>", level=inner)
        for name, key in (("Command", "command"), ("Args", "args")):
            if container.get(key):
                page.text(f"{name}:", level=inner)
                for word in container[key]:
                    for line in str(word).split("\n"):
                        page.text(line, level=inner + 1)
        if status:
            _state(page, "State", status.get("state", {}), inner)
            _state(page, "Last State", status.get("lastState", {}), inner)
            page.put("Ready", status.get("ready", False), level=inner)
            page.put("Restart Count", status.get("restartCount", 0), level=inner)
        for name, key in (("Limits", "limits"), ("Requests", "requests")):
            if values := container.get("resources", {}).get(key):
                page.text(f"{name}:", level=inner)
                for resource, value in sorted(values.items()):
                    page.put(resource, value, level=inner + 1)
        for name, key in (("Liveness", "livenessProbe"), ("Readiness", "readinessProbe"), ("Startup", "startupProbe")):
            if probe := container.get(key):
                page.put(name, _probe(probe), level=inner)
        sources = [
            f"{source[key]['name']}  {kind}  Optional: {str(source[key].get('optional', False)).lower()}"
            for source in container.get("envFrom", ())
            for key, kind in (("configMapRef", "ConfigMap"), ("secretRef", "Secret"))
            if key in source
        ]
        if sources:
            page.put("Environment Variables from", sources, level=inner)
        if container.get("env"):
            page.text("Environment:", level=inner)
            for variable in container["env"]:
                page.put(variable["name"], _env_source(variable), level=inner + 1)
        else:
            page.put("Environment", "<none>", level=inner)
        if container.get("volumeMounts"):
            page.text("Mounts:", level=inner)
            for mount in container["volumeMounts"]:
                mode = "ro" if mount.get("readOnly") else "rw"
                path = f',path="{mount["subPath"]}"' if mount.get("subPath") else ""
                page.text(f"{mount['mountPath']} from {mount['name']} ({mode}{path})", level=inner + 1)
        else:
            page.put("Mounts", "<none>", level=inner)


_VOLUMES = {
    "emptyDir": ("EmptyDir", "a temporary directory that shares a pod's lifetime"),
    "configMap": ("ConfigMap", "a volume populated by a ConfigMap"),
    "secret": ("Secret", "a volume populated by a Secret"),
    "hostPath": ("HostPath", "bare host directory volume"),
    "projected": ("Projected", "a volume that contains injected data from multiple sources"),
    "downwardAPI": ("DownwardAPI", "a volume populated by information about the pod"),
    "csi": ("CSI", "a Container Storage Interface (CSI) volume source"),
    "ephemeral": ("EphemeralVolume", "an inline specification for a volume that gets created and deleted with the pod"),
    "local": ("LocalVolume", "a persistent volume backed by local storage on a node"),
    "nfs": ("NFS", "an NFS mount that lasts the lifetime of a pod"),
    "persistentVolumeClaim": ("PersistentVolumeClaim", "a reference to a PersistentVolumeClaim in the same namespace"),
}


def _volumes(page: Page, volumes: list[Document], level: int) -> None:
    if not volumes:
        page.put("Volumes", "<none>", level=level)
        return
    page.text("Volumes:", level=level)
    for volume in volumes:
        page.text(f"{volume['name']}:", level=level + 1)
        for key, source in volume.items():
            if key != "name":
                volume_source_lines(page, key, source or {}, level=level + 2)


def volume_source_lines(page: Page, key: str, source: Document, *, level: int) -> None:
    kind, meaning = _VOLUMES.get(key, (key, "a volume"))
    page.put("Type", f"{kind} ({meaning})", level=level)
    for name, value in sorted(source.items()):
        if isinstance(value, dict | list):
            field_lines(page, {name: value}, level)
        else:
            page.put("HostPathType" if name == "type" else name[0].upper() + name[1:], go_value(value), level=level)


def describe_pod(page: Page, document: Document, now: dt.datetime) -> None:
    spec, status = document["spec"], document.get("status", {})
    header(page, document)
    page.put("Priority", spec.get("priority", 0))
    page.optional("Priority Class Name", spec.get("priorityClassName"))
    page.optional("Runtime Class Name", spec.get("runtimeClassName"))
    page.put("Service Account", spec.get("serviceAccountName", ""))
    node = spec.get("nodeName")
    page.put("Node", f"{node}/{status.get('hostIP', '')}" if node else "<none>")
    if status.get("startTime"):
        page.put("Start Time", long_time(status["startTime"]))
    label_lines(page, document)
    if deleted := document["metadata"].get("deletionTimestamp"):
        page.put("Status", f"Terminating (lasts {age_of(deleted, now)})")
        page.put("Termination Grace Period", f"{document['metadata'].get('deletionGracePeriodSeconds', 0)}s")
    else:
        page.put("Status", status.get("phase", "Pending"))
    for name, key in (("Reason", "reason"), ("Message", "message")):
        if status.get(key):
            page.put(name, status[key])
    page.put("IP", status.get("podIP", ""))
    page.put("IPs", [f"IP:  {entry['ip']}" for entry in status.get("podIPs", ())] or ["<none>"])
    controlled_by(page, document)
    page.optional("NominatedNodeName", status.get("nominatedNodeName"))
    _containers(page, "Init Containers", spec.get("initContainers", []), status.get("initContainerStatuses", []), 0)
    _containers(page, "Containers", spec.get("containers", []), status.get("containerStatuses", []), 0)
    _containers(
        page,
        "Ephemeral Containers",
        spec.get("ephemeralContainers", []),
        status.get("ephemeralContainerStatuses", []),
        0,
    )
    condition_lines(page, document, ("type", "status"))
    _volumes(page, spec.get("volumes", []), 0)
    page.put("QoS Class", status.get("qosClass", ""))
    _placement_lines(page, spec, 0)


def _placement_lines(page: Page, spec: Document, level: int) -> None:
    page.put("Node-Selectors", pairs(spec.get("nodeSelector")), level=level)
    page.put("Tolerations", [toleration_text(each) for each in spec.get("tolerations", ())] or ["<none>"], level=level)
    constraints = [
        f"{each['topologyKey']}:{each['whenUnsatisfiable']} when max skew {each['maxSkew']} is exceeded "
        f"for selector {selector_text(each.get('labelSelector'))}"
        for each in spec.get("topologySpreadConstraints", ())
    ]
    page.optional("Topology Spread Constraints", constraints, level=level)


def toleration_text(toleration: Document) -> str:
    text = str(toleration.get("key", ""))
    if toleration.get("value"):
        text += f"={toleration['value']}"
    if toleration.get("effect"):
        text += f":{toleration['effect']}"
    if toleration.get("operator") == "Exists" and not toleration.get("value"):
        text += " op=Exists"
    if toleration.get("tolerationSeconds") is not None:
        text += f" for {toleration['tolerationSeconds']}s"
    return text


def template_lines(page: Page, template: Document) -> None:
    page.text("Pod Template:")
    page.put("Labels", pairs(template.get("metadata", {}).get("labels")), level=1)
    if annotations := template.get("metadata", {}).get("annotations"):
        page.put("Annotations", pairs(annotations, ": "), level=1)
    page.optional("Service Account", template["spec"].get("serviceAccountName"), level=1)
    _containers(page, "Init Containers", template["spec"].get("initContainers", []), [], 1)
    _containers(page, "Containers", template["spec"].get("containers", []), [], 1)
    _volumes(page, template["spec"].get("volumes", []), 1)
    page.optional("Priority Class Name", template["spec"].get("priorityClassName"), level=1)
    _placement_lines(page, template["spec"], 1)
