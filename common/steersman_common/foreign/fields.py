"""Finds settings for k3s and its components in field values: class names, selectors, addresses and host paths."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Any, Final

from steersman_common import corefile
from steersman_common.foreign import values
from steersman_common.foreign.findings import (
    BROKEN,
    CLOSED,
    COREDNS,
    DIFFERENT,
    IGNORED,
    K3S,
    LOCAL_PATH,
    METALLB,
    TRAEFIK,
    WORKS,
    Finding,
)
from steersman_common.foreign.table import GROUPS, MENTIONS, NGINX, USE_CLASS, USE_DNS, USE_PROXIES
from steersman_common.foreign.values import LOCAL_PATH_CLASS
from steersman_common.network.ipfamilies import canonical
from steersman_common.text.shell import shell_command
from steersman_common.volumes.csi import KUBELET_DIR
from steersman_common.volumes.local import PROVISIONED_BY, PROVISIONER
from steersman_common.wellknown import CLASS_ANNOTATION

Manifest = Mapping[str, Any]

MAPPINGS: Final = (dict, Mapping)  # dict comes first, because testing for an abstract class is several times slower
RANCHER_PROVISIONER: Final = re.compile(r"rancher\.io/local-path|cluster\.local/.*local-path-provisioner")
RANCHER_PARAMETERS: Final = re.compile("nodePath|nodeAffinityKey|(path|user|group|perm|allowUnsafePath)Pattern")
K3S_PATH: Final = re.compile(r"(/var/lib/rancher|/etc/rancher|(/var)?/run/(k3s|flannel))(/.*)?")
K3S_NODE_LABEL: Final = re.compile(
    r"node-role\.kubernetes\.io/(control-plane|master|etcd)=true|(node|beta)\.kubernetes\.io/instance-type=k3s"
)
TRAEFIK_LABEL: Final = re.compile(r"(app|k8s-app|(.*[./])?(name|instance))=traefik(-kube-system|-system|-traefik)?")
LONGHORN_VARIABLE: Final = "KUBELET_ROOT_DIR"
LONGHORN_FLAG: Final = re.compile(r"--kubelet-root-dir[= ](\S+)")


def select(value: Any, path: str) -> list[Any]:
    """Return the values at a dotted path. Lists are flattened, and missing or malformed parts are skipped."""
    items = [value]
    for name in path.split("."):
        parents, items = items, []
        for parent in parents:
            if isinstance(parent, MAPPINGS) and (child := parent.get(name)) is not None:
                items += child if isinstance(child, (list, tuple)) else (child,)
        if not items:
            break
    return items


def text(value: Any, path: str) -> str:
    """Return the first value at a dotted path as a string, or ""."""
    return str(next(iter(select(value, path)), ""))


def mapping(value: Any, path: str) -> dict[str, str]:
    """Merge the mappings at a dotted path into one mapping of strings."""
    return {
        str(key): str(entry)
        for item in select(value, path)
        if isinstance(item, MAPPINGS)
        for key, entry in item.items()
        if entry is not None
    }


def pod_templates(manifest: Manifest) -> list[Any]:
    return select(manifest, "spec.jobTemplate.spec.template" if manifest["kind"] == "CronJob" else "spec.template")


def _selected_labels(selectors: Iterable[Any], field: str = "matchLabels") -> Iterator[str]:
    """Yield the labels that selectors ask for, as KEY=VALUE."""
    for selector in selectors:
        yield from map("=".join, mapping(selector, field).items())
        for expression in select(selector, "matchExpressions"):
            if text(expression, "operator") == "In":
                yield from (f"{text(expression, 'key')}={value}" for value in select(expression, "values"))


def _ingress(ingress: Manifest) -> Iterator[Finding]:
    annotations = mapping(ingress, "metadata.annotations")
    class_name = text(ingress, "spec.ingressClassName") or annotations.get(CLASS_ANNOTATION)
    if class_name == values.TRAEFIK_CLASS:
        yield Finding(TRAEFIK, WORKS, class_name, "the class traefik works")
        for key in annotations:
            if key.startswith(NGINX):
                problem = f"annotation {key} is read here, although Traefik ignores it"
                yield Finding(TRAEFIK, DIFFERENT, key, problem, "remove it, or set ingressClassName: steersman")
    key, ports = values.TRAEFIK_PREFIX + "router.entrypoints", values.entry_points(annotations)
    remedy = "use web for HTTP on port 80, websecure for HTTPS on port 443, or a Gateway for another port"
    if not ports.http and not ports.https:
        reason = f"the unknown entry point {ports.unknown[0][:100]!r}" if ports.unknown else "TLS on port 80"
        problem = f"annotation {key} asks for {reason}, so requests are rejected"
        yield Finding(TRAEFIK, CLOSED, key, problem, remedy)
    elif ports.unknown:
        problem = f"annotation {key} names the unknown entry point {ports.unknown[0][:100]!r}"
        yield Finding(TRAEFIK, IGNORED, key, problem, remedy)


def _service(service: Manifest) -> Iterator[Finding]:
    yield from _requested_address(service)
    if key := values.metallb_key(mapping(service, "metadata.annotations"), "address-pool"):
        problem = f"annotation {key} names a pool, so the Service gets the cluster's only pool, or else stays pending"
        yield Finding(METALLB, IGNORED, key, problem, "to keep it private, set loadBalancerSourceRanges instead")
    yield from _mentions(select(service, "spec.externalName"))
    if "metallb" in (name := text(service, "spec.loadBalancerClass")):
        problem = f"loadBalancerClass {name} needs MetalLB, which is not installed"
        yield Finding(METALLB, BROKEN, name, problem, "recreate the Service without the class")
    for label in _selected_labels(select(service, "spec"), "selector"):
        if TRAEFIK_LABEL.fullmatch(label):
            yield Finding(TRAEFIK, IGNORED, label, f"the selector {label} needs Traefik's pods", USE_PROXIES)
        elif label == "k8s-app=kube-dns":
            yield Finding(COREDNS, IGNORED, label, f"the selector {label} needs CoreDNS's pods", USE_DNS)


def _requested_address(service: Manifest) -> Iterator[Finding]:
    annotations = mapping(service, "metadata.annotations")
    key, addresses = values.metallb_key(annotations, "loadBalancerIPs"), values.requested_addresses(annotations)
    if not addresses:
        return
    if text(service, "spec.type") != "LoadBalancer":
        yield Finding(METALLB, IGNORED, key, f"annotation {key} has no effect", "set type: LoadBalancer")
    elif text(service, "spec.loadBalancerIP") not in ("", addresses[0]):
        yield Finding(METALLB, IGNORED, key, f"spec.loadBalancerIP overrides annotation {key}", "remove one of them")
    elif not canonical(addresses[0]):
        problem = f"annotation {key} has no IP address"
        yield Finding(METALLB, BROKEN, key, problem, "write an address such as 192.0.2.10")
    elif len(addresses) > 1:
        problem = f"only {addresses[0]} of annotation {key} is used"
        yield Finding(METALLB, IGNORED, key, problem, "remove the others")


def _network_policy(policy: Manifest) -> Iterator[Finding]:
    peers = [*select(policy, "spec.ingress.from"), *select(policy, "spec.egress.to"), *select(policy, "spec")]
    yield from _mentions(
        item for peer in peers for name in ("cidr", "except") for item in select(peer, f"ipBlock.{name}")
    )
    selectors = [item for peer in peers for name in ("podSelector", "namespaceSelector") for item in select(peer, name)]
    if label := next(filter(TRAEFIK_LABEL.fullmatch, _selected_labels(selectors)), ""):
        problem = f"the selector {label} is meant for Traefik, and does not match the built-in proxies"
        remedy = "to admit them, allow the pods app.kubernetes.io/name=ingress-nginx of the namespace kube-system"
        yield Finding(TRAEFIK, IGNORED, label.partition("=")[2], problem, remedy)


def _gateway(gateway: Manifest) -> Iterator[Finding]:
    if (name := text(gateway, "spec.gatewayClassName")) == values.TRAEFIK_CLASS:
        remedy = "set gatewayClassName: steersman, and give the listeners their public ports"
        yield Finding(TRAEFIK, BROKEN, name, "the GatewayClass traefik needs Traefik, which is not installed", remedy)


def _route(route: Manifest) -> Iterator[Finding]:
    for path in ("filters.extensionRef", "backendRefs.filters.extensionRef", "backendRefs"):
        for reference in select(route, f"spec.rules.{path}"):
            if (group := text(reference, "group")) in GROUPS:
                problem = f"{text(reference, 'kind')} {text(reference, 'name')} is not supported, so its requests fail"
                yield Finding(
                    GROUPS[group][0], BROKEN, group, problem, "use the Gateway API's own filters and Services"
                )


def global_middlewares(chart: Manifest) -> Iterator[Finding]:
    """Find middlewares in the values of Traefik's HelmChart or HelmChartConfig. Ingresses do not mention these."""
    settings = [select(chart, f"spec.{name}") for name in ("valuesContent", "values", "set")]
    if "traefik" in text(chart, "metadata.name") and "middlewares" in str(settings).lower():
        problem = (
            "these values may protect ALL Ingresses with middlewares, but the Ingresses are served WITHOUT them here"
        )
        remedy = "first set whitelist-source-range or global-auth-url in the ConfigMap kube-system/ingress-settings"
        yield Finding(TRAEFIK, BROKEN, "spec", problem, remedy)


def _ingress_class(ingress_class: Manifest) -> Iterator[Finding]:
    if (controller := text(ingress_class, "spec.controller")) == values.TRAEFIK_CONTROLLER:
        problem = "this IngressClass makes the built-in proxies leave the class traefik to Traefik"
        remedy = "if you will not run Traefik, delete it, and see `steer cluster components`"
        yield Finding(TRAEFIK, DIFFERENT, controller, problem, remedy)


def _config_map(config_map: Manifest) -> Iterator[Finding]:
    data = config_map.get("data")
    if not isinstance(data, MAPPINGS):
        return
    yield from _mentions(data.values())
    metadata = config_map.get("metadata") or {}
    if metadata.get("name") == corefile.NAME and metadata.get("namespace") == corefile.NAMESPACE:
        for problem in corefile.parse(mapping(config_map, "data")).problems:
            yield Finding(COREDNS, IGNORED, corefile.NAME, problem)


def _mentions(texts: Iterable[Any]) -> Iterator[Finding]:
    """Search an application's configuration for the patterns in `MENTIONS`. Yield each project's first match."""
    content, projects = "\n".join(map(str, texts)), set()
    if not content:
        return
    for project, pattern, effect, problem, remedy in MENTIONS:
        if project not in projects and (match := pattern.search(content)):
            projects.add(project)
            yield Finding(project, effect, match[0], problem.format(match[0]), remedy)


def _claim(claim: Manifest) -> Iterator[Finding]:
    if text(claim, "spec.storageClassName") == LOCAL_PATH_CLASS:
        yield Finding(LOCAL_PATH, WORKS, LOCAL_PATH_CLASS, "the StorageClass local-path works")


def _storage_class(storage_class: Manifest) -> Iterator[Finding]:
    if RANCHER_PROVISIONER.fullmatch(provisioner := text(storage_class, "provisioner")):
        problem = f"the provisioner {provisioner} is not installed, so claims of this class stay pending"
        yield Finding(LOCAL_PATH, BROKEN, provisioner, problem, USE_CLASS)
    elif provisioner == PROVISIONER:
        for name in filter(RANCHER_PARAMETERS.fullmatch, mapping(storage_class, "parameters")):
            remedy = "the parameter path sets the volumes' parent directory"
            yield Finding(LOCAL_PATH, IGNORED, name, f"parameter {name} has no effect", remedy)


def _volume(volume: Manifest) -> Iterator[Finding]:
    yield from _host_paths([text(volume, "spec.hostPath.path"), text(volume, "spec.local.path")])
    if RANCHER_PROVISIONER.fullmatch(provisioner := mapping(volume, "metadata.annotations").get(PROVISIONED_BY, "")):
        problem = f"the provisioner {provisioner} is not installed"
        yield Finding(LOCAL_PATH, IGNORED, provisioner, problem, "create and delete the volume's directory yourself")


def _host_paths(paths: Iterable[Any]) -> Iterator[Finding]:
    for path in filter(K3S_PATH.fullmatch, map(str, paths)):
        problem = f"the host path {path[:200]} belongs to k3s, and Steersman puts nothing there"
        yield Finding(K3S, DIFFERENT, path, problem, "check that the nodes have the files that you need")


def _longhorn(container: Manifest) -> Iterator[Finding]:
    """Check the kubelet directory of Longhorn's driver deployer. By default, it asks a process named kubelet or k3s."""
    command = " ".join(map(str, [*select(container, "command"), *select(container, "args")]))
    if "longhorn-manager" not in command or " deploy-driver" not in command:
        return
    variable = {text(entry, "name"): entry for entry in select(container, "env")}.get(LONGHORN_VARIABLE)
    flag = LONGHORN_FLAG.search(command)
    directory = flag[1] if flag else text(variable, "value")
    remedy = f"set the chart's value csi.kubeletRootDir={KUBELET_DIR}, or the container's variable {LONGHORN_VARIABLE}"
    if not directory:
        if not select(variable, "valueFrom") and not select(container, "envFrom"):
            problem = "Longhorn cannot detect the kubelet's directory here, so it will not deploy its CSI driver"
            yield Finding(K3S, BROKEN, LONGHORN_VARIABLE, problem, remedy)
    elif directory.rstrip("/") != KUBELET_DIR:
        problem = f"Longhorn's kubelet directory {directory[:200]} works only if every agent has it as --kubelet-dir"
        yield Finding(K3S, DIFFERENT, LONGHORN_VARIABLE, problem, f"if not, {remedy}")


def _pod(pod: Manifest) -> Iterator[Finding]:
    for container in select(pod, "spec.containers"):
        yield from _longhorn(container)
    yield from _host_paths(select(pod, "spec.volumes.hostPath.path"))
    yield from _mentions(
        item for path in ("command", "args", "env.value") for item in select(pod, f"spec.containers.{path}")
    )
    yield from _mentions(select(pod, "spec.dnsConfig.nameservers"))
    terms = select(pod, "spec.affinity.nodeAffinity.requiredDuringSchedulingIgnoredDuringExecution.nodeSelectorTerms")
    for label in filter(K3S_NODE_LABEL.fullmatch, _selected_labels([*select(pod, "spec"), *terms], "nodeSelector")):
        remedy = f"if no node has it, run `{shell_command('steer label node NAME {} --overwrite', label)}`"
        yield Finding(K3S, DIFFERENT, label, f"k3s sets the node label {label}, but Steersman does not", remedy)


def _upgrade_plan(plan: Manifest) -> Iterator[Finding]:
    if "k3s-upgrade" in (image := text(plan, "spec.upgrade.image")):
        yield Finding(
            K3S, BROKEN, image, "this Plan upgrades k3s, which is not installed", "use `steer cluster upgrade`"
        )


def _workload(workload: Manifest) -> Iterator[Finding]:
    for template in pod_templates(workload):
        yield from _pod(template)
    for claim in select(workload, "spec.volumeClaimTemplates"):
        yield from _claim(claim)


WORKLOADS: Final = ("Deployment", "StatefulSet", "DaemonSet", "ReplicaSet", "ReplicationController", "Job", "CronJob")
RULES: Final[Mapping[str, Callable[[Manifest], Iterator[Finding]]]] = {
    "Ingress": _ingress,
    "IngressClass": _ingress_class,
    "Service": _service,
    "NetworkPolicy": _network_policy,
    "Gateway": _gateway,
    "HTTPRoute": _route,
    "GRPCRoute": _route,
    "ConfigMap": _config_map,
    "PersistentVolumeClaim": _claim,
    "PersistentVolume": _volume,
    "StorageClass": _storage_class,
    "Plan": _upgrade_plan,
    "Pod": _pod,
    **dict.fromkeys(WORKLOADS, _workload),
}
