"""Finds the damage of a change that shows only later, or only to the users of an application.

Pods keep running when their Secret is deleted, and fail at their next start. A route keeps existing when it loses its
backend. The same checks run on the states before and after the change, and what is new is reported.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import cached_property
from typing import Final, NamedTuple

from steersman.document import Document
from steersman_common.pods.references import pod_references
from steersman_common.wellknown import SERVICE_NAME_LABEL
from steersman_control import registry
from steersman_control.registry.kinds.networking import ingress_backends
from steersman_control.store.interface import KeyValue

IsReadable = Callable[[str, str, str], bool]  # by the kind's prefix in the store, a namespace and a name

PODS: Final = "/core/pods/"
SECRETS: Final = "/core/secrets/"
CONFIG_MAPS: Final = "/core/configmaps/"
CLAIMS: Final = "/core/persistentvolumeclaims/"
SERVICES: Final = "/core/services/"
VOLUMES: Final = "/core/persistentvolumes/"
GATEWAY_API: Final = "/gateway.networking.k8s.io/"
ROUTES: Final = tuple(f"{GATEWAY_API}{protocol}routes/" for protocol in ("http", "grpc", "tls", "tcp", "udp"))
NAMED_IN_SPEC: Final = {
    "priorityClassName": "/scheduling.k8s.io/priorityclasses/",
    "runtimeClassName": "/node.k8s.io/runtimeclasses/",
}
NOUNS: Final = {
    SECRETS: "Secret",
    CONFIG_MAPS: "ConfigMap",
    CLAIMS: "claim",
    "/core/serviceaccounts/": "ServiceAccount",
    NAMED_IN_SPEC["priorityClassName"]: "PriorityClass",
    NAMED_IN_SPEC["runtimeClassName"]: "RuntimeClass",
}
TEMPLATES: Final = {  # the kinds that start pods later, and where their pod spec is
    "/apps/deployments/": ("template", "spec"),
    "/apps/statefulsets/": ("template", "spec"),
    "/apps/daemonsets/": ("template", "spec"),
    "/batch/cronjobs/": ("jobTemplate", "spec", "template", "spec"),
}


class Harm(NamedTuple):
    """A predicted problem of the object with this store key."""

    key: str
    reason: str


class _Need(NamedTuple):
    """An object that a pod cannot start without, and the key that it must have, if any."""

    prefix: str
    name: str
    key: str = ""
    in_environment: bool = False


class Snapshot:
    """A state of the store, with its objects decoded on first use."""

    def __init__(self, state: Mapping[str, KeyValue]) -> None:
        self._state = state
        self._documents: dict[str, Document] = {}

    def get(self, prefix: str, namespace: str, name: str) -> Document | None:
        key = f"{prefix}{namespace}/{name}" if namespace else f"{prefix}{name}"
        return self.at(key) if key in self._state else None

    def at(self, key: str) -> Document:
        if key not in self._documents:
            self._documents[key] = registry.decode_stored(self._state[key].value)
        return self._documents[key]

    def objects(self, prefix: str, namespace: str) -> Iterator[tuple[str, Document]]:
        """The keys and objects of a kind in a namespace, without those that are being deleted."""
        for key in self._keys.get(f"{prefix}{namespace}", ()):
            if "deletionTimestamp" not in self.at(key)["metadata"]:
                yield key, self.at(key)

    @cached_property
    def _keys(self) -> Mapping[str, Sequence[str]]:
        keys: dict[str, list[str]] = {}
        for key in self._state:
            keys.setdefault(key.rpartition("/")[0], []).append(key)
        return keys


def new_harm(before: Snapshot, after: Snapshot, namespace: str, may_read: IsReadable) -> Iterator[Harm]:
    """Yield the new problems that a change would cause in a namespace.

    Objects that the caller cannot read are skipped.
    """
    known = {*_harm(before, namespace, may_read)}
    yield from (harm for harm in dict.fromkeys(_harm(after, namespace, may_read)) if harm not in known)
    yield from dict.fromkeys(_stale_environments(before, after, namespace, may_read))
    yield from _lost_endpoints(before, after, namespace)
    yield from _lost_data(before, after, namespace)


def _harm(state: Snapshot, namespace: str, may_read: IsReadable) -> Iterator[Harm]:
    """Yield the broken references of a namespace's workloads, routes and TLS settings."""

    def missing(prefix: str, home: str, name: str) -> bool:
        return may_read(prefix, home, name) and state.get(prefix, home, name) is None

    for key, spec in _pod_specs(state, namespace):
        subject = "it" if key.startswith(PODS) else "its pods"
        for need in _needs(spec):
            # `home` is the namespace of the referenced object. Classes are cluster-scoped.
            home = "" if NOUNS[need.prefix].endswith("Class") else namespace
            if may_read(need.prefix, home, need.name) and (lack := _lack(state, home, need)):
                yield Harm(key, f"{subject} would fail at the next start: {lack}")
        for secret in spec.get("imagePullSecrets", ()):
            if missing(SECRETS, namespace, secret.get("name", "")):
                yield Harm(key, f"{subject} could not pull private images: Secret {secret.get('name')} would not exist")
    for key, home, name, port in _backends(state, namespace):
        service = state.get(SERVICES, home, name)
        if missing(SERVICES, home, name):
            yield Harm(key, f"requests would fail: its backend Service {name} would not exist")
        elif service is not None and may_read(SERVICES, home, name) and not _has_port(service, port):
            yield Harm(key, f"requests would fail: its backend Service {name} would have no port {port}")
    for key, home, name in _certificates(state, namespace):
        if missing(SECRETS, home, name):
            yield Harm(key, f"it would have no certificate: Secret {name} would not exist")


# --- pods ---


def _pod_specs(state: Snapshot, namespace: str) -> Iterator[tuple[str, Document]]:
    """Yield the pod specs of workloads' templates, and of running pods that belong to none of these workloads."""
    for prefix, path in TEMPLATES.items():
        for key, workload in state.objects(prefix, namespace):
            spec = workload["spec"]
            for part in path:
                spec = spec[part]
            claims = {claim["metadata"]["name"] for claim in workload["spec"].get("volumeClaimTemplates", ())}
            yield (
                key,
                {**spec, "volumes": [volume for volume in spec.get("volumes", ()) if volume["name"] not in claims]},
            )
    for key, pod in state.objects(PODS, namespace):
        owners = {owner["kind"] for owner in pod["metadata"].get("ownerReferences", ())}
        finished = pod.get("status", {}).get("phase") in ("Succeeded", "Failed")
        if not finished and not owners & {"ReplicaSet", "StatefulSet", "DaemonSet"}:
            yield key, pod["spec"]


def _needs(spec: Document) -> Iterator[_Need]:
    for use in pod_references({**spec, "ephemeralContainers": ()}):  # ephemeral containers never restart
        if not use.optional:
            yield _Need(f"/core/{use.resource}/", use.name, use.key, use.in_environment)
    for field, prefix in NAMED_IN_SPEC.items():
        if spec.get(field):
            yield _Need(prefix, spec[field])


def _lack(state: Snapshot, namespace: str, need: _Need) -> str:
    """Describe the object or key that a pod would lack, or return "" if it exists."""
    document, name = state.get(need.prefix, namespace, need.name), f"{NOUNS[need.prefix]} {need.name}"
    if document is None or (need.prefix == CLAIMS and "deletionTimestamp" in document["metadata"]):
        return f"{name} would not exist"
    return f"{name} would have no key {need.key}" if need.key and need.key not in _values(document) else ""


def _values(document: Document) -> Document:
    return {**document.get("binaryData", {}), **document.get("data", {})}


def _stale_environments(before: Snapshot, after: Snapshot, namespace: str, may_read: IsReadable) -> Iterator[Harm]:
    """Pods that are not replaced, although a value in their environment changes."""
    old_specs = dict(_pod_specs(before, namespace))
    for key, spec in _pod_specs(after, namespace):
        if not key.startswith(PODS) and not after.at(key).get("status", {}).get("readyReplicas"):
            continue
        if old_specs.get(key) != spec or before.at(key)["spec"] != after.at(key)["spec"]:
            continue
        for need in _needs(spec):
            old, new = (state.get(need.prefix, namespace, need.name) for state in (before, after))
            if not need.in_environment or old is None or new is None or _lack(after, namespace, need):
                continue
            old_value, new_value = (
                _values(version).get(need.key) if need.key else _values(version) for version in (old, new)
            )
            if old_value != new_value and may_read(need.prefix, namespace, need.name):
                name = f"{NOUNS[need.prefix]} {need.name}"
                yield Harm(key, f"running containers keep the old values of {name} until they are restarted")


# --- routes ---


def _backends(state: Snapshot, namespace: str) -> Iterator[tuple[str, str, str, int | str]]:
    """The key of each Ingress and route, with the namespace, name and port of each of its Services."""
    for key, ingress in state.objects("/networking.k8s.io/ingresses/", namespace):
        for _, _, backend in ingress_backends(ingress["spec"]):
            if service := backend.get("service"):
                yield key, namespace, service["name"], service["port"].get("number") or service["port"].get("name", "")
    for key, route in (entry for prefix in ROUTES for entry in state.objects(prefix, namespace)):
        for backend in (ref for rule in route["spec"].get("rules", ()) for ref in rule.get("backendRefs", ())):
            if backend.get("kind", "Service") == "Service":
                yield key, backend.get("namespace", namespace), backend["name"], backend.get("port", 0)


def _certificates(state: Snapshot, namespace: str) -> Iterator[tuple[str, str, str]]:
    for key, ingress in state.objects("/networking.k8s.io/ingresses/", namespace):
        yield from (
            (key, namespace, tls["secretName"]) for tls in ingress["spec"].get("tls", ()) if "secretName" in tls
        )
    for key, gateway in state.objects(f"{GATEWAY_API}gateways/", namespace):
        for listener in gateway["spec"].get("listeners", ()):
            for secret in listener.get("tls", {}).get("certificateRefs", ()):
                yield key, secret.get("namespace", namespace), secret["name"]


def _has_port(service: Document, port: int | str) -> bool:
    ports = service["spec"].get("ports", ())
    return service["spec"].get("type") == "ExternalName" or any(
        port in (entry["port"], entry.get("name")) for entry in ports
    )


def _lost_endpoints(before: Snapshot, after: Snapshot, namespace: str) -> Iterator[Harm]:
    """Services that lose their last ready endpoint, and the routes to them."""
    lost = _served_services(before, namespace) - _served_services(after, namespace)
    remaining = {service["metadata"]["name"]: key for key, service in after.objects(SERVICES, namespace)}
    for name in sorted(lost & remaining.keys()):
        yield Harm(remaining[name], "connections would fail: it would have no ready pod")
        routes = {
            key
            for key, ref_namespace, backend, _ in _backends(after, namespace)
            if (ref_namespace, backend) == (namespace, name)
        }
        for key in sorted(routes):
            yield Harm(key, f"requests would fail: its backend Service {name} would have no ready pod")


def _served_services(state: Snapshot, namespace: str) -> set[str]:
    return {
        endpoints["metadata"].get("labels", {}).get(SERVICE_NAME_LABEL, "")
        for _, endpoints in state.objects("/discovery.k8s.io/endpointslices/", namespace)
        if any(endpoint.get("conditions", {}).get("ready", True) for endpoint in endpoints.get("endpoints") or ())
    }


# --- data ---


def _lost_data(before: Snapshot, after: Snapshot, namespace: str) -> Iterator[Harm]:
    """Yield the deleted claims whose volumes are deleted with them."""
    remaining = dict(after.objects(CLAIMS, namespace))
    for key, claim in before.objects(CLAIMS, namespace):
        volume = before.get(VOLUMES, "", claim["spec"].get("volumeName", ""))
        if volume is None or remaining.get(key, {}).get("metadata", {}).get("uid") == claim["metadata"]["uid"]:
            continue
        volume = after.get(VOLUMES, "", volume["metadata"]["name"]) or volume
        if volume["spec"].get("persistentVolumeReclaimPolicy") == "Delete":
            in_use = key not in remaining and after.get(CLAIMS, namespace, claim["metadata"]["name"]) is not None
            yield Harm(key, "its data would be deleted" + (" as soon as no pod uses it" if in_use else ""))


# --- limits of the simulation ---


def uncertainties(before: Snapshot, after: Snapshot, namespace: str, *, short_of_room: bool) -> Iterator[Harm]:
    """Yield the autoscalers and CronJobs that could change the outcome in a namespace.

    Each `reason` states the simulation's assumption.
    """
    for key, autoscaler in after.objects("/autoscaling/horizontalpodautoscalers/", namespace):
        spec, name = autoscaler["spec"], autoscaler["metadata"]["name"]
        target = spec["scaleTargetRef"]
        old, new = (
            state.get(f"/apps/{target['kind'].lower()}s/", namespace, target["name"]) for state in (before, after)
        )
        is_new = before.get("/autoscaling/horizontalpodautoscalers/", namespace, name) != autoscaler
        if new is not None and (is_new or old is None or old["spec"] != new["spec"]):
            bounds = f"between {spec.get('minReplicas', 1)} and {spec['maxReplicas']}"
            yield Harm(key, f"the autoscaler {name} sees no load; it can set {target['name']} to {bounds} replicas")
    if not short_of_room:
        return
    for key, cron_job in after.objects("/batch/cronjobs/", namespace):
        if not cron_job["spec"].get("suspend"):
            yield Harm(key, f"the CronJob {cron_job['metadata']['name']} starts no Job, whose pods would need room too")
