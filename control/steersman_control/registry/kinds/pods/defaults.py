"""The defaults of a pod's spec (pods and pod templates alike).

Source: the defaulting functions of Kubernetes' core/v1. Defaults are written into the stored object, so that a pod's
behaviour never depends on the version that reads it.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from functools import lru_cache
from typing import Any

from steersman_common.pods.resources import format_quantity, from_spec, requests_of, sum_containers

Dict = dict[str, Any]

CONTAINER_LISTS = ("initContainers", "containers", "ephemeralContainers")

# Volume sources and the fields that have defaults.
_VOLUME_DEFAULTS: Mapping[str, Mapping[str, Any]] = {
    "configMap": {"defaultMode": 0o644},
    "secret": {"defaultMode": 0o644},
    "downwardAPI": {"defaultMode": 0o644},
    "projected": {"defaultMode": 0o644},
    "hostPath": {"type": ""},
    "iscsi": {"iscsiInterface": "default"},
    "rbd": {"pool": "rbd", "user": "admin", "keyring": "/etc/ceph/keyring"},
    "azureDisk": {"cachingMode": "ReadWrite", "fsType": "ext4", "kind": "Shared", "readOnly": False},
    "scaleIO": {"storageMode": "ThinProvisioned", "fsType": "xfs"},
}
_PROBE_DEFAULTS = {"failureThreshold": 3, "periodSeconds": 10, "successThreshold": 1, "timeoutSeconds": 1}
_PROBES = ("livenessProbe", "readinessProbe", "startupProbe")
SERVICE_ACCOUNT_TOKEN_SECONDS = 3600  # how long a projected token lives unless the pod says otherwise


def containers(spec: Mapping[str, Any]) -> Iterator[Dict]:
    """All containers of a pod, in the order they may start."""
    for name in CONTAINER_LISTS:
        yield from spec.get(name, ())


def default_pod_spec(spec: Dict) -> None:
    """Fill in the defaults that pods and pod templates share."""
    spec.setdefault("containers", [])
    _default(spec, "restartPolicy", "Always")
    _default(spec, "dnsPolicy", "ClusterFirst")
    _default(spec, "schedulerName", "default-scheduler")
    spec.setdefault("securityContext", {})
    spec.setdefault("terminationGracePeriodSeconds", 30)
    account = spec.get("serviceAccountName") or spec.get("serviceAccount")
    if account:  # serviceAccount is the old name of the same field
        spec["serviceAccountName"] = spec["serviceAccount"] = account
    for container in containers(spec):
        _default_container(container)
    for volume in spec.get("volumes", ()):
        _default_volume(volume)


def default_pod(document: Dict) -> None:
    """Fill in a pod's defaults: those of its spec, and some that templates do not get."""
    spec = document.setdefault("spec", {})
    default_pod_spec(spec)
    spec.setdefault("enableServiceLinks", True)
    if spec["terminationGracePeriodSeconds"] < 0:
        spec["terminationGracePeriodSeconds"] = 1
    for container in containers(spec):
        resources = container.get("resources", {})
        if resources.get("limits"):
            requests = resources.setdefault("requests", {})
            for name, limit in resources["limits"].items():
                requests.setdefault(name, limit)
        if spec.get("hostNetwork"):
            for port in container.get("ports", ()):
                if not port.get("hostPort") and port.get("containerPort"):
                    port["hostPort"] = port["containerPort"]
    if spec.get("resources", {}).get("limits"):
        _default_requests(spec)


def _default_requests(spec: Dict) -> None:
    """Default the pod-level requests to the containers' total, or else to the pod-level limits (KEP-2837)."""
    pod_level = spec["resources"]
    totals = {}
    for name, amount in sum_containers(from_spec(spec), requests_of).items():
        written = (container.get("resources", {}).get("requests", {}).get(name) for container in containers(spec))
        totals[name] = format_quantity(amount, next(filter(None, written), ""))
    requests = {
        name: amount for name, amount in {**pod_level["limits"], **totals}.items() if _is_pod_level_resource(name)
    }
    if requests := {**requests, **pod_level.get("requests", {})}:
        pod_level["requests"] = requests


def _is_pod_level_resource(resource: str) -> bool:
    return resource in ("cpu", "memory") or resource.startswith("hugepages-")


def default_template(template: Dict) -> None:
    """Fill in a pod template's defaults."""
    template.setdefault("metadata", {})
    default_pod_spec(template.setdefault("spec", {}))


IMAGE_NAME_MAX = 1024  # characters; no valid name is longer
# The distribution project's grammar for image names: registry, path, tag and digest.
_HOST = "[a-zA-Z0-9]([a-zA-Z0-9-]*[a-zA-Z0-9])?"
_PART = "[a-z0-9]+(([._]|__|-+)[a-z0-9]+)*"
_image = re.compile(
    rf"(({_HOST}(\.{_HOST})*|\[[0-9a-fA-F:]+\])(:[0-9]+)?/)?{_PART}(/{_PART})*(:(?P<tag>\w[\w.-]{{0,127}}))?"
    r"(?P<digest>@[A-Za-z][A-Za-z0-9+._-]*:[0-9a-fA-F]{32,})?",
    re.ASCII,
).fullmatch


@lru_cache(1024)
def pull_policy(image: str) -> str:
    """Return the default imagePullPolicy. The tag `latest`, explicit or implied, is always pulled."""
    parts = _image(image) if len(image) <= IMAGE_NAME_MAX else None
    if parts is None:
        return "IfNotPresent"  # an invalid name, such as a template's placeholder
    return "Always" if parts["tag"] == "latest" or not (parts["tag"] or parts["digest"]) else "IfNotPresent"


def _default(holder: Dict, name: str, value: Any) -> None:
    """Set a field that is missing or an empty string."""
    if not holder.get(name):
        holder[name] = value


def _default_container(container: Dict) -> None:
    if not container.get("imagePullPolicy"):
        container["imagePullPolicy"] = pull_policy(container.get("image", ""))
    _default(container, "terminationMessagePath", "/dev/termination-log")
    _default(container, "terminationMessagePolicy", "File")
    container.setdefault("resources", {})
    for port in container.get("ports", ()):
        _default(port, "protocol", "TCP")
    for variable in container.get("env", ()):
        source = variable.get("valueFrom")
        if source:
            _default_references(source)
            if "fileKeyRef" in source:
                source["fileKeyRef"].setdefault("optional", False)
    for name in _PROBES:
        probe = container.get(name)
        if probe is not None:
            for key, value in _PROBE_DEFAULTS.items():
                if not probe.get(key):
                    probe[key] = value
            _default_handler(probe)
            if "grpc" in probe:
                probe["grpc"].setdefault("service", "")
    for handler in container.get("lifecycle", {}).values():
        if isinstance(handler, dict):
            _default_handler(handler)


def _default_handler(handler: Dict) -> None:
    http = handler.get("httpGet")
    if http is not None:
        _default(http, "path", "/")
        _default(http, "scheme", "HTTP")


def _default_references(source: Dict) -> None:
    if "fieldRef" in source:
        _default(source["fieldRef"], "apiVersion", "v1")
    if "resourceFieldRef" in source:
        source["resourceFieldRef"].setdefault("divisor", "0")


def _default_volume(volume: Dict) -> None:
    sources = [name for name in volume if name != "name"]
    if not sources:
        volume["emptyDir"] = {}
        return
    for name in sources:
        source = volume[name]
        for key, value in _VOLUME_DEFAULTS.get(name, {}).items():
            source.setdefault(key, value)
        match name:
            case "downwardAPI":
                for item in source.get("items", ()):
                    _default_references(item)
            case "projected":
                for projection in source.get("sources") or ():
                    for item in projection.get("downwardAPI", {}).get("items", ()):
                        _default_references(item)
                    if "serviceAccountToken" in projection:
                        projection["serviceAccountToken"].setdefault("expirationSeconds", SERVICE_ACCOUNT_TOKEN_SECONDS)
            case "image":
                if not source.get("pullPolicy"):
                    source["pullPolicy"] = pull_policy(source.get("reference", ""))
            case "ephemeral":
                source.get("volumeClaimTemplate", {}).setdefault("spec", {}).setdefault("volumeMode", "Filesystem")
