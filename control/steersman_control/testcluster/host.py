"""What the containers of a test cluster do: by default, and by the test's rules."""

from __future__ import annotations

import math
from collections.abc import Hashable
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Final, NamedTuple

from steersman._testing.protocol import SIMULATE
from steersman.types import Job
from steersman.types.core import Container, Namespace, Pod
from steersman_common.kubelet.obstacles import Obstacle, Step
from steersman_common.wellknown import HELM_HOOK
from steersman_control.api.context import ApiContext
from steersman_control.controllers.framework.ownerreferences import is_kind
from steersman_control.simulation.pods.checkinghost import CheckingHost
from steersman_control.simulation.pods.host import Behavior
from steersman_control.testcluster import rules
from steersman_control.testcluster.rules import TASK_S, Rule
from steersman_control.testcluster.usage import Usage

ALL_NAMESPACES: Final = "*"


@dataclass(slots=True)
class AddedRules:
    """The rules that the test has added through the SDK.

    Attributes:
        by_number: each rule with its namespace.
        by_pod: the rules of single pods, by UID.
    """

    by_number: dict[int, tuple[str, Rule]] = field(default_factory=dict)
    by_pod: dict[str, list[Rule]] = field(default_factory=dict)


class _Candidate(NamedTuple):
    """A rule with its key in `Usage`. `origin` describes the annotation that it comes from, if any."""

    key: Hashable
    rule: Rule
    origin: str = ""


class SteeredHost(CheckingHost):
    """Its steps take just long enough for a watch to see each of them."""

    start_s = 0.05
    init_s = 0.05
    enforces_deadlines = True
    waits_for_gates = True

    def __init__(self, context: ApiContext) -> None:
        super().__init__(context)
        self.added = AddedRules()
        self.usage = Usage()

    def behavior(self, pod: Pod, container: Container, run: int) -> Behavior:
        default = super().behavior(pod, container, run)
        if _is_task(pod) and container in pod.spec.containers:
            default = Behavior(run_s=TASK_S)
        try:
            candidates = self._rules(pod)
        except ValueError:  # `warning` reports it
            return default
        for key, rule, origin in candidates:
            if origin:
                self.usage.add_rule(key, rule, origin)
            self.usage.try_rule(key, pod, container)
        return rules.apply(default, [rule for _, rule, _ in candidates if rule.selects(pod, container, run)])

    def started(self, pod: Pod) -> None:
        self.usage.add_pod(pod, never_finishes=self.never_finishes(pod))

    def never_finishes(self, pod: Pod) -> bool:
        """Whether a real pod like this one would finish with its programs, but this one keeps running."""
        if pod.spec.restart_policy == "Always":
            return False
        return any(self.behavior(pod, container, 0).run_s == math.inf for container in pod.spec.containers)

    def expect_new_rules(self, old: Namespace | None, new: Namespace) -> None:
        """Record the rules that a namespace's annotation has gained, because no pod may ever ask for them."""
        earlier = _of_namespace(old) if old is not None else []
        for candidate in _of_namespace(new):
            if candidate not in earlier:
                self.usage.add_rule(candidate.key, candidate.rule, candidate.origin, again=True)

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

    def _rules(self, pod: Pod) -> list[_Candidate]:
        """Return the rules that may concern a pod, the most specific last. Raises ValueError."""
        namespace = (self._context.find("Namespace", "", pod.namespace) or {}).get("metadata", {})
        candidates = _annotated(namespace.get("annotations", {}), "namespace", pod.namespace, namespace.get("uid", ""))
        for number, (scope, rule) in self.added.by_number.items():
            if scope in (ALL_NAMESPACES, pod.namespace):
                candidates.append(_Candidate(number, rule))
        owner = pod.metadata.controller  # a template's rule may be meant for only one of its pods
        candidates += _annotated(pod.metadata.annotations, "pod", pod.name, owner.uid if owner else pod.uid)
        return candidates + [_Candidate(None, rule) for rule in self.added.by_pod.get(pod.uid, ())]


def _of_namespace(namespace: Namespace) -> list[_Candidate]:
    with suppress(ValueError):  # its pods report it
        return _annotated(namespace.metadata.annotations, "namespace", namespace.name, namespace.uid)
    return []


def _annotated(annotations: dict[str, str], kind: str, name: str, uid: str) -> list[_Candidate]:
    try:
        parsed = rules.parse_annotation(annotations.get(SIMULATE, ""))
    except ValueError as error:
        raise ValueError(f"the annotation {SIMULATE} of {kind} {name} is invalid: {error}") from None
    return [_Candidate((uid, rule), rule, f"in the annotation of {kind} {name}") for rule in parsed]


def _is_task(pod: Pod) -> bool:
    """Whether something waits for the pod to finish. Other pods without restarts are often meant to keep running."""
    if pod.spec.restart_policy == "Always":
        return False
    owner = pod.metadata.controller
    return HELM_HOOK in pod.metadata.annotations or (owner is not None and is_kind(owner, Job))
