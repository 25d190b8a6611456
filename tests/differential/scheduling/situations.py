"""A scheduling situation: a few nodes with pods, new pods, and changes for as long as a new pod waits."""

from __future__ import annotations

import random
from collections.abc import Sequence
from dataclasses import dataclass

from tests.differential.engine.documents import Json
from tests.differential.scheduling.objects import HOSTNAME, ZONE, manifest, name_of

APPS = ("a", "b")
CHANGES = ("delete pods", "finish pods", "relabel pods", "open node", "add node")


@dataclass(frozen=True)
class Step:
    """One write, after which both schedulers are compared. `verb` is create, delete, patch or patch status."""

    verb: str
    target: Json
    patch: Json = None

    @property
    def is_arrival(self) -> bool:
        return self.verb == "create" and self.target["kind"] == "Pod"

    def __str__(self) -> str:
        return f"{self.verb} {name_of(self.target)}"


class Situation(random.Random):
    """Plain nodes and pods, and the source of the random choices with which `themes` adds features to them.

    Attributes:
        placed: the pods that are created with a node.
        new: the first pod to schedule.
        pending: all pods to schedule, in the order of their arrival.
        others: the objects that are neither nodes nor pods.
    """

    def __init__(self, seed: int, themes: Sequence[str]) -> None:
        super().__init__(seed)
        self.id = f"s{seed}"
        chosen = {themes[seed % len(themes)], *self.sample(themes, self.choice([0, 0, 1, 2]))}
        self.themes = sorted(chosen, key=themes.index)
        self.nodes = [self.node(f"{self.id}-n{number}") for number in range(self.randint(2, 4))]
        self.node_names = [name_of(node) for node in self.nodes]
        self.placed = [self.placed_pod(number) for number in range(self.randint(2, 8))]
        self.new = self.pod(f"{self.id}-new")
        self.pending = [self.new]
        self.others: list[Json] = []
        self.changes: list[Step] = []

    def maybe(self, chance: float, **fields: Json) -> Json:
        return fields if self.random() < chance else {}

    def one_or_two(self, options: Sequence[Json]) -> list[Json]:
        return self.sample(options, self.randint(1, 2))

    def node(self, name: str) -> Json:
        labels = {HOSTNAME: name, "rank": self.choice("159x")}
        labels |= self.maybe(0.85, **{ZONE: self.choice("xyz")})
        labels |= self.maybe(0.5, disk="ssd")
        capacity = {
            "cpu": self.choice("224"),
            "memory": self.choice(["4Gi", "8Gi"]),
            "pods": "20",
            "ephemeral-storage": "10Gi",
        }
        status = {"capacity": capacity, "allocatable": capacity, "conditions": [{"type": "Ready", "status": "True"}]}
        return manifest("Node", name, {"labels": labels}, spec={"taints": []}, status=status)

    def container(self, name: str, cpus: Sequence[str] = ("100m", "250m", "500m")) -> Json:
        requests = self.maybe(0.7, cpu=self.choice(cpus))
        requests |= self.maybe(0.7, memory=self.choice(["128Mi", "512Mi", "1Gi"]))
        return {"name": name, "image": "app:1", "resources": {"requests": requests}}

    def pod(self, name: str) -> Json:
        metadata = {"namespace": "default", "labels": {"app": self.choice(APPS), "version": self.choice("12")}}
        return manifest("Pod", name, metadata, spec={"containers": [self.container("c")]})

    def placed_pod(self, number: int) -> Json:
        pod = self.pod(f"{self.id}-p{number}")
        pod["metadata"] |= self.maybe(0.15, namespace="other")
        pod["spec"] |= {"nodeName": self.choice(self.node_names), "tolerations": [{"operator": "Exists"}]}
        pod["status"] = {
            "phase": "Running",
            "startTime": f"2020-01-{number + 1:02}T00:00:00Z",
            "conditions": [{"type": "Ready", "status": "True"}],
        }
        pod["status"] |= self.maybe(0.05, phase="Succeeded", conditions=[])
        return pod | self.maybe(0.1, terminating=True)

    def choose_changes(self) -> None:
        change = self.choice(CHANGES)
        if change == "delete pods":
            self.changes = [Step("delete", pod) for pod in self.placed]
        elif change == "finish pods":
            finished = {"status": {"phase": "Succeeded", "conditions": None}}
            self.changes = [Step("patch status", pod, finished) for pod in self.placed]
        elif change == "relabel pods":
            self.changes = [Step("patch", pod, {"metadata": {"labels": {"app": "c"}}}) for pod in self.placed]
        elif change == "open node":
            opened = {
                "metadata": {"labels": {ZONE: "x", "disk": "ssd"}},
                "spec": {"taints": None, "unschedulable": None},
            }
            self.changes = [
                Step("patch", self.nodes[0], opened),
                Step("patch status", self.nodes[0], {"status": {"allocatable": {"cpu": "16", "pods": "20"}}}),
            ]
        else:
            # Creating a node takes two writes, so a taint holds the pods back until a single write removes it.
            spare = self.node(f"{self.id}-spare")
            spare["spec"]["taints"] = [{"key": "closed", "effect": "NoSchedule"}]
            self.changes = [Step("create", spare), Step("patch", spare, {"spec": {"taints": None}})]
