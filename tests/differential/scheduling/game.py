"""Plays a situation on one cluster.

No scheduler reports that it has finished. So after each write, a marker pod that fits nowhere goes through the
scheduler's queue, behind all other pods. The cluster has settled when a marker's passage changes nothing.
"""

from __future__ import annotations

import json
import time
from collections.abc import Callable
from dataclasses import dataclass, field
from itertools import count

from steersman.selectors import from_label_selector
from steersman.types.meta import LabelSelector
from steersman_common.volumes.local import SELECTED_NODE
from tests.differential.engine.client import Cluster
from tests.differential.engine.documents import Json
from tests.differential.scheduling.objects import (
    DRIVER,
    NAMESPACES,
    OWNER_UID,
    claims_of,
    collection_of,
    manifest,
    name_of,
    path_of,
)
from tests.differential.scheduling.situations import Situation, Step

TIMEOUT_S = 30
BUDGETS = "/apis/policy/v1/namespaces/default/poddisruptionbudgets"
CORDON = {"key": "node.kubernetes.io/unschedulable", "effect": "NoSchedule"}
MARKER_SPEC = {
    "containers": [{"name": "c", "image": "app:1"}],
    "priorityClassName": "low",
    "volumes": [{"name": "missing", "persistentVolumeClaim": {"claimName": "missing"}}],
}
_numbers = count()


class PlayError(Exception):
    """A cluster refused an object, or did not reach a state in time."""


@dataclass(frozen=True)
class Placement:
    """The decision about a pending pod. A pod that waits has no `node`."""

    node: str = ""
    nominated: str = ""
    message: str = field(default="", compare=False)


@dataclass(frozen=True)
class State:
    """What a scheduler has decided so far. `pods` has all existing pods by name."""

    placements: dict[str, Placement]
    victims: frozenset[str]
    pods: dict[str, Json] = field(compare=False, repr=False)

    @property
    def waiting(self) -> list[str]:
        return [name for name, placement in self.placements.items() if not placement.node]

    @property
    def terminating(self) -> list[Json]:
        return [pod for _, pod in sorted(self.pods.items()) if "deletionTimestamp" in pod["metadata"]]


def wait_for(what: str, look: Callable[[], Json]) -> Json:
    """Return the first true result of `look`."""
    deadline = time.monotonic() + TIMEOUT_S
    interval = 0.005
    while not (result := look()):
        if time.monotonic() > deadline:
            raise PlayError(f"timed out waiting for {what}")
        time.sleep(interval)
        interval = min(2 * interval, 0.2)
    return result


def _condition(pod: Json, kind: str, status: str) -> Json:
    conditions = pod["status"].get("conditions") or ()
    return next((entry for entry in conditions if (entry["type"], entry["status"]) == (kind, status)), None)


def _is_healthy(pod: Json) -> bool:
    return "deletionTimestamp" not in pod["metadata"] and bool(_condition(pod, "Ready", "True"))


class Game:
    """A situation on one cluster. `clear` deletes its objects."""

    def __init__(self, cluster: Cluster, situation: Situation) -> None:
        self._cluster = cluster
        self._situation = situation
        self._arrived: list[str] = []
        self._owner_uid = ""
        self._others = {other["kind"] for other in situation.others}

    def set_up(self) -> State:
        for obj in (*self._situation.nodes, *self._situation.others, *self._situation.placed):
            self._create(obj)
        return self._settle()

    def perform(self, step: Step) -> State:
        if step.verb == "create":
            self._create(step.target)
        elif step.verb == "delete":
            self._delete(step.target)
        else:
            subresource = "/status" if step.verb == "patch status" else ""
            self._cluster.merge(path_of(step.target) + subresource, step.patch)
        if step.is_arrival:
            self._arrived.append(name_of(step.target))
        return self._settle()

    def recreate(self, name: str) -> State:
        """Replace a waiting pod with a copy, which the scheduler must try at once."""
        pod = next(pod for pod in self._situation.pending if name_of(pod) == name)
        self._delete(pod)
        self._create(pod)
        return self._settle()

    def clear(self) -> None:
        for namespace in NAMESPACES:
            self._cluster.request("DELETE", f"/api/v1/namespaces/{namespace}/pods", {"gracePeriodSeconds": 0})
        for other in reversed(self._situation.others):
            self._cluster.force_delete(path_of(other))
        self._cluster.request("DELETE", "/api/v1/nodes")

    def _delete(self, obj: Json, grace_s: int = 0) -> None:
        self._cluster.request("DELETE", path_of(obj), {"gracePeriodSeconds": grace_s})

    def _create(self, obj: Json) -> None:
        body = json.loads(json.dumps(obj).replace(OWNER_UID, self._owner_uid))
        kind = body.pop("kind")
        is_terminating = body.pop("terminating", False)
        path = path_of(obj)
        response = self._cluster.request("POST", collection_of(obj), body)
        if not response.ok:
            raise PlayError(f"cannot create {path}: {response.body.get('message')}")
        if kind == "ReplicaSet":
            self._owner_uid = response.body["metadata"]["uid"]
        elif kind == "Node":  # replace the taint not-ready
            cordon = [CORDON] if obj["spec"].get("unschedulable") else []
            self._cluster.merge(path, {"spec": {"taints": obj["spec"]["taints"] + cordon}})
        elif kind == "Pod" and "status" in obj:
            self._cluster.merge(f"{path}/status", {"status": obj["status"]})
        elif kind == "PersistentVolume" or "volumeName" in obj.get("spec", {}):
            wait_for(f"the phase of {path}", lambda: self._cluster.get(path).body["status"]["phase"] != "Pending")
        if is_terminating:
            self._delete(obj, grace_s=3600)

    def _settle(self) -> State:
        state = wait_for("the scheduler's decisions", self._observe)
        while True:
            if "PodDisruptionBudget" in self._others:
                wait_for("the status of the budgets", self._budgets_are_current)
            if self._arrived and not state.waiting:
                return state
            self._pass_marker()
            previous, state = state, wait_for("the scheduler's decisions", self._observe)
            if state == previous:
                return state

    def _pass_marker(self) -> None:
        marker = manifest("Pod", f"marker-{next(_numbers)}", spec=MARKER_SPEC)
        self._create(marker)
        wait_for("the marker", lambda: _condition(self._cluster.get(path_of(marker)).body, "PodScheduled", "False"))
        self._delete(marker)

    def _budgets_are_current(self) -> bool:
        pods = self._cluster.items("/api/v1/namespaces/default/pods")
        for budget in self._cluster.items(BUDGETS):
            selector = from_label_selector(LabelSelector.from_dict(budget["spec"]["selector"]))
            healthy = sum(_is_healthy(pod) and selector.matches(pod["metadata"]["labels"]) for pod in pods)
            status = budget.get("status", {})
            if not status.get("observedGeneration") or status.get("currentHealthy", 0) != healthy:
                # Kubernetes overlooks a pod that leaves the selector, until the budget itself changes.
                touch = {"metadata": {"annotations": {"touched": str(next(_numbers))}}}
                self._cluster.merge(f"{BUDGETS}/{name_of(budget)}", touch)
                return False
        return True

    def _observe(self) -> State | None:
        """Return the state, or None while a pod has no decision, or is being bound."""
        pods = {name_of(pod): pod for pod in self._cluster.items("/api/v1/pods")}
        placements = {name: self._placement(pods[name]) for name in self._arrived if name in pods}
        if None in placements.values():
            return None
        already_terminating = {name_of(pod) for pod in self._situation.placed if "terminating" in pod}
        victims = {name for name, pod in pods.items() if _condition(pod, "DisruptionTarget", "True")}
        return State(placements, frozenset(victims - already_terminating), pods)

    def _placement(self, pod: Json) -> Placement | None:
        if node := pod["spec"].get("nodeName"):
            return Placement(node)
        for name in self._unbound_claims(pod):
            claim = self._cluster.get(f"/api/v1/namespaces/default/persistentvolumeclaims/{name}").body
            if node := claim["metadata"].get("annotations", {}).get(SELECTED_NODE):
                # No driver runs, so a pod whose volume needs one is never bound.
                is_provisioned = any(other.get("provisioner") == DRIVER for other in self._situation.others)
                return Placement(node) if is_provisioned else None
        if self.reserved_volumes(pod):
            return None
        refusal = _condition(pod, "PodScheduled", "False")
        if refusal is None:
            return None
        return Placement(nominated=pod["status"].get("nominatedNodeName", ""), message=refusal["message"])

    def _unbound_claims(self, pod: Json) -> set[str]:
        """Return those of a pod's claims that were created without a volume."""
        unbound = {name_of(other) for other in self._situation.others if "volumeName" not in other.get("spec", {})}
        return unbound.intersection(claims_of(pod))

    def reserved_volumes(self, pod: Json) -> tuple[str, ...]:
        """Return the volumes that have been chosen for a pod's unbound claims."""
        claims = self._unbound_claims(pod)
        if not claims:
            return ()
        volumes = self._cluster.items("/api/v1/persistentvolumes")
        return tuple(name_of(volume) for volume in volumes if volume["spec"].get("claimRef", {}).get("name") in claims)
