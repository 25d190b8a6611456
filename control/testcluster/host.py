"""What the containers of a test cluster do: by default, and by the test's rules."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Final

from control.api.context import ApiContext
from control.simulation.pods.checkinghost import CheckingHost
from control.simulation.pods.host import Behavior
from control.testcluster import rules
from control.testcluster.rules import SIMULATE, TASK_S, Rule
from steersman.types.core import Container, Pod
from steersman_common.kubelet.obstacles import Obstacle, Step

ALL_NAMESPACES: Final = "*"
HELM_HOOK: Final = "helm.sh/hook"


@dataclass(slots=True)
class AddedRules:
    """The rules that the test has added through the SDK.

    Attributes:
        by_number: each rule with its namespace.
        by_pod: the rules of single pods, by UID.
    """

    by_number: dict[int, tuple[str, Rule]] = field(default_factory=dict)
    by_pod: dict[str, list[Rule]] = field(default_factory=dict)


class SteeredHost(CheckingHost):
    """Its steps take just long enough for a watch to see each of them."""

    start_s = 0.05
    init_s = 0.05
    enforces_deadlines = True
    waits_for_gates = True

    def __init__(self, context: ApiContext) -> None:
        super().__init__(context)
        self.added = AddedRules()

    def behavior(self, pod: Pod, container: Container, run: int) -> Behavior:
        default = super().behavior(pod, container, run)
        if _is_task(pod) and container in pod.spec.containers:
            default = Behavior(run_s=TASK_S)
        try:
            candidates = self._rules(pod)
        except ValueError:  # `warning` reports it
            return default
        return rules.apply(default, [rule for rule in candidates if rule.selects(pod, container, run)])

    def container_obstacle(self, pod: Pod, container: Container, pod_ip: str) -> Obstacle | None:
        if problem := self.warning(pod):
            return Obstacle(Step.CONTAINERS, "CreateContainerConfigError", problem, container.name)
        return super().container_obstacle(pod, container, pod_ip)

    def warning(self, pod: Pod) -> str:
        try:
            self._rules(pod)
        except ValueError as error:
            return str(error)
        return ""

    def _rules(self, pod: Pod) -> list[Rule]:
        """Return the rules that may concern a pod, the most specific last. Raises ValueError."""
        namespace = self._context.find("Namespace", "", pod.namespace) or {"metadata": {}}
        added = self.added.by_number.values()
        return [
            *_annotated(namespace["metadata"].get("annotations", {}), f"namespace {pod.namespace}"),
            *(rule for scope, rule in added if scope in (ALL_NAMESPACES, pod.namespace)),
            *_annotated(pod.metadata.annotations, f"pod {pod.name}"),
            *self.added.by_pod.get(pod.uid, ()),
        ]


def _annotated(annotations: dict[str, str], owner: str) -> tuple[Rule, ...]:
    try:
        return rules.parse_annotation(annotations.get(SIMULATE, ""))
    except ValueError as error:
        raise ValueError(f"the annotation {SIMULATE} of {owner} is invalid: {error}") from None


def _is_task(pod: Pod) -> bool:
    """Whether something waits for the pod to finish. Other pods without restarts are often meant to keep running."""
    if pod.spec.restart_policy == "Always":
        return False
    owner = pod.metadata.controller
    return HELM_HOOK in pod.metadata.annotations or (owner is not None and owner.kind == "Job")
