"""Converts a service's `deploy` section: replicas, placement and update strategy."""

from __future__ import annotations

import math
import re
from collections.abc import Mapping
from typing import Final

from steersman.document import Document
from steersman_cli.compose.conversion._gpus import uses_gpus
from steersman_cli.compose.conversion.notes import Notes
from steersman_cli.compose.loading.project import OVERLAP_KEY
from steersman_common.text.durations import parse_duration
from steersman_common.wellknown import HOSTNAME, OS_LABEL

ROLLBACK: Final = "rollback"  # values of `failure_action`
CONTINUE: Final = "continue"
DEFAULT_MONITOR: Final = "10s"
STOP_DELAY_S: Final = 3  # nodes usually need milliseconds, and every release and `stop` waits this long
_CONSTRAINT: Final = re.compile(r"\s*([\w.\-/]+)\s*(==|!=)\s*(\S(?:.*\S)?)\s*")


def replicas(service: Document) -> int:
    """How many containers a service has."""
    replicas = (service.get("deploy") or {}).get("replicas", service.get("scale"))
    return 1 if replicas is None else int(replicas)


def placement(service: Document, selector: Document, notes: Notes) -> Document:
    """Convert a service's placement to pod affinity and topology spread constraints."""
    deploy = service.get("deploy") or {}
    if deploy.get("mode") == "global-job":
        notes.change("the job runs once, not on every node", "deploy", "mode", unsafe=True)
    placement = deploy.get("placement") or {}
    fields: Document = {}
    constraints = list(placement.get("constraints") or ())
    if architecture := (service.get("platform") or "").split("/")[1:2]:
        constraints.append(f"node.platform.arch == {architecture[0]}")
    terms = [term for text in constraints if (term := _term(text, notes))]
    if terms:
        required = {"nodeSelectorTerms": [{"matchExpressions": terms}]}
        fields["affinity"] = {"nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": required}}
    spread = [
        _spread(label, 1, "ScheduleAnyway", selector)
        for preference in placement.get("preferences") or ()
        if (label := _label(preference.get("spread") or "", notes, "preferences"))
    ]
    if placement.get("max_replicas_per_node"):
        max_per_node = int(placement["max_replicas_per_node"])
        if max_per_node == 1:
            term = {"topologyKey": HOSTNAME, "labelSelector": {"matchLabels": selector}}
            anti = {"requiredDuringSchedulingIgnoredDuringExecution": [term]}
            fields.setdefault("affinity", {})["podAntiAffinity"] = anti
        else:
            spread.append(_spread(HOSTNAME, max_per_node, "DoNotSchedule", selector))
    if spread:
        fields["topologySpreadConstraints"] = spread
    return fields


def _spread(key: str, skew: int, when_unsatisfiable: str, selector: Document) -> Document:
    labels = {"matchLabels": selector}
    return {"maxSkew": skew, "topologyKey": key, "whenUnsatisfiable": when_unsatisfiable, "labelSelector": labels}


def _label(name: str, notes: Notes, key: str) -> str:
    """Translate a Swarm node attribute to a Kubernetes node label. Return "" if it has none."""
    if name in ("node.hostname", "node.id"):
        return HOSTNAME
    if name in ("node.platform.os", "node.platform.arch"):
        return name.replace("node.platform.", "kubernetes.io/")
    if name.startswith("node.platform."):
        reason = f"{name} is unknown: use node.platform.os or node.platform.arch"
        notes.leave_out(reason, "deploy", "placement", key, unsafe=key == "constraints")
        return ""
    return re.sub(r"^(node|engine)\.labels\.", "", name)


def _term(text: str, notes: Notes) -> Document | None:
    match = _CONSTRAINT.fullmatch(text)
    if match is None:
        reason = f"{text!r} is not NAME == VALUE or NAME != VALUE"
        notes.leave_out(reason, "deploy", "placement", "constraints", unsafe=True)
        return None
    name, operator, value = match.groups()
    if name == "node.role":
        if value == ("manager" if operator == "==" else "worker"):
            notes.leave_out("pods run on nodes, never on control hosts", "deploy", "placement", "constraints")
        return None
    if not (label := _label(name, notes, "constraints")):
        return None
    values = value.split(",") if label == HOSTNAME else [value]  # `x-machines` may name several nodes
    architectures = {"x86_64": "amd64", "aarch64": "arm64"}
    return {
        "key": label,
        "operator": "In" if operator == "==" else "NotIn",
        "values": [architectures.get(each, each) for each in values],
    }


def obstacle(
    pod: Document, nodes: Mapping[str, Mapping[str, str]] | None, claim_nodes: Mapping[str, str]
) -> str | None:
    """Say why a pod can run on none of the nodes that it names. `nodes` has the labels of each node, if they are known."""
    required = pod.get("affinity", {}).get("nodeAffinity", {}).get("requiredDuringSchedulingIgnoredDuringExecution", {})
    hostnames = {name: labels.get(HOSTNAME, name) for name, labels in (nodes or {}).items()}
    claims = [
        volume["persistentVolumeClaim"]["claimName"]
        for volume in pod.get("volumes", ())
        if "persistentVolumeClaim" in volume
    ]
    for rule in (rule for term in required.get("nodeSelectorTerms", ()) for rule in term.get("matchExpressions", ())):
        if rule["key"] != HOSTNAME or rule["operator"] != "In":
            continue
        wanted = f"it must run on {' or '.join(rule['values'])}"
        advice = "Change its `x-machines` or its placement constraint"
        if hostnames and not any(name in hostnames.values() for name in rule["values"]):
            return f"{wanted}, but the cluster's nodes are {', '.join(sorted(hostnames.values()))}. {advice}"
        for claim in claims:
            if (node := claim_nodes.get(claim)) and hostnames.get(node, node) not in rule["values"]:
                return f"{wanted}, but its volume {claim} is on {node}. {advice}, or use `steer volume move`"
    return None


def allows_overlap(service: Document) -> bool:
    """Whether a service's old and new container may write to its volumes at the same time."""
    return bool(service.get(OVERLAP_KEY)) and _update_config(service)["order"] == "start-first"


def has_overlap(workload: Document) -> bool:
    """Whether an update starts a workload's new container before it stops the old one."""
    strategy = workload["spec"].get("strategy") or workload["spec"].get("updateStrategy") or {}
    return bool(strategy.get("rollingUpdate", {}).get("maxSurge"))


def excludes_successor(pod: Document) -> bool:
    """Whether a pod's spec has the rule of `protect_data`."""
    rules = pod.get("affinity", {}).get("podAntiAffinity", {}).get("requiredDuringSchedulingIgnoredDuringExecution", ())
    return any(rule["topologyKey"] == OS_LABEL for rule in rules)


def protect_data(service: Document, pod: Document, selector: Document, notes: Notes) -> None:
    """Keep a second pod of a single-container service from starting until the first one has exited.

    The Recreate strategy covers updates only. After a restart, a drain or a deletion, a ReplicaSet creates the
    replacement while the old pod is still shutting down. The scheduler counts such a pod for anti-affinity.
    """
    deploy = service.get("deploy") or {}
    if _update_config(service).get("order") == "start-first":
        reason = (
            "the old and the new container would write to the same volume, so the old one is stopped first. "
            f"If they can share it, add `{OVERLAP_KEY}: true`"
        )
        notes.leave_out(reason, "deploy", "update_config", "order")
    if replicas(service) <= 1 and deploy.get("mode") != "global":
        # All nodes have the same value of this label, and in a lab they all see the same bind mounts.
        term = {"topologyKey": OS_LABEL, "labelSelector": {"matchLabels": selector}}
        pod.setdefault("affinity", {})["podAntiAffinity"] = {"requiredDuringSchedulingIgnoredDuringExecution": [term]}


def delay_stop(service: Document, pod: Document) -> None:
    """Let a replaced container of a `start-first` service answer until all nodes send its traffic elsewhere.

    Servers such as nginx close their port as soon as they get the stop signal. A `pre_stop` hook replaces the delay.
    """
    (container,) = pod["containers"]
    if _update_config(service).get("order") == "start-first" and "preStop" not in container.get("lifecycle", {}):
        container.setdefault("lifecycle", {})["preStop"] = {"sleep": {"seconds": STOP_DELAY_S}}
        pod["terminationGracePeriodSeconds"] += STOP_DELAY_S


def _update_config(service: Document) -> Document:
    defaults = {"order": "start-first"} if service.get(OVERLAP_KEY) else {}
    return defaults | ((service.get("deploy") or {}).get("update_config") or {})


def failure_action(service: Document) -> str | None:
    return _update_config(service).get("failure_action")


def monitor_s(service: Document) -> float:
    """How long a new container must stay healthy before its release succeeds."""
    if failure_action(service) != ROLLBACK:
        return 0
    return parse_duration(_update_config(service).get("monitor") or DEFAULT_MONITOR, default_unit="s")


def check_update(service: Document, notes: Notes) -> None:
    """Warn about the keys for an update that have no effect."""
    path = ("deploy", "update_config")
    if service.get(OVERLAP_KEY) and not allows_overlap(service):
        notes.leave_out("`deploy.update_config.order` stops the old container first", OVERLAP_KEY)
    if failure_action(service) not in (None, ROLLBACK, CONTINUE):
        notes.leave_out("only `rollback` and `continue` are supported", *path, "failure_action")
    if _update_config(service).get("monitor") and failure_action(service) != ROLLBACK:
        notes.leave_out("it needs `failure_action: rollback`", *path, "monitor")


def overlap(service: Document, update_strategy: Document) -> Document:
    """Return the fields of a workload that keep an old container until its successor has passed `monitor`."""
    seconds = math.ceil(monitor_s(service))
    return {"minReadySeconds": seconds} if seconds and update_strategy.get("rollingUpdate", {}).get("maxSurge") else {}


def strategy(service: Document, *, keeps_data: bool) -> Document:
    """Choose a Deployment's update strategy. The old pod of a service that `keeps_data` always stops first.

    As with Docker, a single container stops before its successor starts, unless `update_config` says otherwise.
    So does a container with GPUs, because its successor may need them.
    """
    update = _update_config(service)
    if keeps_data or (not update and replicas(service) <= 1):
        return {"type": "Recreate"}
    parallelism = int(update.get("parallelism", 1)) or "100%"
    start_first = update.get("order") == "start-first"
    rolling = (
        {"maxSurge": parallelism, "maxUnavailable": 0}
        if start_first
        else {"maxSurge": 0, "maxUnavailable": parallelism}
    )
    return (
        {"type": "RollingUpdate", "rollingUpdate": rolling}
        if update or uses_gpus(service)
        else {"type": "RollingUpdate"}
    )
