"""Evaluates a HorizontalPodAutoscaler's measurements: the replica count to set, and the status that explains it.

Each metric proposes a replica count, and the largest wins. While any metric is unavailable, the autoscaler does not scale
down, because that metric might need the pods. If all metrics are unavailable, nothing changes. In both cases, the
ScalingActive condition gives the reason. A target without replicas is started only if the autoscaler has scaled it to zero.

Source: KEP-117, and Kubernetes' documentation and controller for horizontal pod autoscaling.

Deliberate differences from Kubernetes:

- Without `behavior`, an earlier, higher recommendation only keeps the existing pods. No pods start for a peak that is
  over.
- Succeeded pods are ignored like failed ones, so a finished Job with the same labels cannot stop the autoscaler.
- A workload that was scaled to zero, and then started and stopped by hand, stays stopped.
- A workload that a request or its owner starts from zero keeps one pod for the stabilization window.
- At zero, scale-up policies that are all of type `Percent` start one pod. In Kubernetes they never start any.
- With a `Value` target and `minReplicas: 0`, pods that are not ready yet are kept while there is load.
- A metric that lacks a source scales only up (`gaps`). For a silent node, the condition ScalingLimited says so.
- A workload keeps its last pod while it has waiting or open requests, or may have them (`waking`, `requestcounts`).
- Two autoscalers with the same target both stop at once, so they do not undo each other's changes.
"""

from __future__ import annotations

import datetime as dt
from collections.abc import Sequence
from dataclasses import dataclass, field, replace
from typing import Any, Final, NamedTuple

from steersman import quantity
from steersman.types.autoscaling import HorizontalPodAutoscaler, HPAScalingRules
from steersman_common import scaledtozero
from steersman_control.autoscale import gaps
from steersman_control.autoscale.behaviour import (
    DEFAULT_DOWN,
    DEFAULT_UP,
    UP_WITHOUT_BEHAVIOUR,
    RateLimit,
    Recommendation,
    Rules,
    ScaleEvent,
    decide,
    still_counted,
    still_needed,
)
from steersman_control.autoscale.proposals import (
    Measurement,
    Scale,
    failed_for,
    metric_key,
    name_of,
    propose,
    status_of,
    value_of,
)
from steersman_control.autoscale.replicas import Proposal, Tolerances
from steersman_control.autoscale.steps import Gap, Step, UnusableMetricError

TOLERANCE: Final = 0.1  # Kubernetes' --horizontal-pod-autoscaler-tolerance
UNMEASURED: Final = {"type": ""}  # a placeholder, because clients match status and spec metrics by position


@dataclass(frozen=True, slots=True)
class History:
    """Recent recommendations and scaling events. As in Kubernetes, they are lost when the leader changes."""

    recommendations: tuple[Recommendation, ...] = ()
    changes: tuple[ScaleEvent, ...] = ()

    @classmethod
    def before(cls, replicas: int, now: dt.datetime) -> History:
        """Return the initial history, as if the current replica count had just been recommended.

        This makes a scale-down wait for its full window after a leader change too.
        """
        return cls((Recommendation(now, replicas),))


@dataclass(frozen=True, slots=True)
class Condition:
    """A condition to set."""

    type: str
    status: bool
    reason: str
    message: str


class Problem(NamedTuple):
    """A metric that is unavailable.

    Attributes:
        reason, message: for the event and the condition.
        value: names the missing value, such as "cpu resource metric value".
        gap: the gap that makes the value unusable, if there is a value.
    """

    reason: str
    message: str
    value: str
    gap: Gap | None = None


class _Proposals(NamedTuple):
    """What an autoscaler's metrics propose.

    Attributes:
        counts: each usable metric's proposal and name.
        statuses: status.currentMetrics.
        silences: the gaps of silent nodes for which a proposal was raised to the current count.
    """

    counts: list[tuple[Proposal, str]]
    statuses: tuple[dict[str, Any], ...]
    problems: tuple[Problem, ...]
    silences: list[Gap]


GOT_SCALE: Final = Condition(
    "AbleToScale", True, "SucceededGetScale", "the HPA controller was able to get the target's current scale"
)


@dataclass(frozen=True, slots=True)
class Outcome:
    """The result of evaluating an autoscaler.

    Attributes:
        replicas: the new replica count, or None if it is unchanged.
        desired: status.desiredReplicas.
        why: the reason for a change, for the event.
        metrics: status.currentMetrics, in the order of spec.metrics. Unavailable metrics are `UNMEASURED`.
        conditions: the conditions to set.
        problems: the unavailable metrics, for events.
        history: the history for the next round.
    """

    replicas: int | None
    desired: int
    why: str = ""
    metrics: tuple[dict[str, Any], ...] = ()
    conditions: tuple[Condition, ...] = ()
    problems: tuple[Problem, ...] = ()
    history: History = field(default_factory=History)


def evaluate(
    autoscaler: HorizontalPodAutoscaler,
    scale: Scale,
    measured: Sequence[Measurement],
    history: History | None,
    now: dt.datetime,
    round_s: float = 0.0,
    *,
    obstacle_to_zero: Gap | None = None,
) -> Outcome:
    """Compute an autoscaler's replica count and status.

    `measured` has one entry for each of spec.metrics. `history` is None in the first round. If surges can cause
    extra rounds, `round_s` is the regular period, within which an autoscaler without `behavior` doubles only once.
    With an `obstacle_to_zero`, the last pod stays.
    """
    spec = autoscaler.spec
    current, low, high = scale.spec_replicas, spec.min_replicas, spec.max_replicas
    history = history or History.before(current, now)
    if low == 0 == autoscaler.status.current_replicas and current > 0:  # it was started since the last round
        history = replace(history, recommendations=(*history.recommendations, Recommendation(now, 1)))
    if current == 0 and not scaledtozero.is_scaled_to_zero(autoscaler):
        paused = Condition(
            "ScalingActive",
            False,
            scaledtozero.DISABLED,
            "scaling is disabled since the replica count of the target is zero",
        )
        return Outcome(None, 0, conditions=(GOT_SCALE, paused), history=history)
    if current > high or current < low:
        bounded = decide(current, current, (low, high), (), (), now)
        side = "above Spec.MaxReplicas" if current > high else "below Spec.MinReplicas"
        return Outcome(
            bounded.replicas,
            bounded.replicas,
            f"Current number of replicas {side}",
            conditions=(_rescale_condition(bounded.replicas),),
            history=_updated_history(history, current, bounded.replicas, now, *rules_of(autoscaler)),
        )
    proposals, metrics, problems, silences = _proposals(autoscaler, scale, measured, now)
    best, name = max(proposals, key=lambda entry: entry[0].replicas, default=(None, ""))
    if best is None or (problems and best.replicas < current):
        # Do not scale down: the unavailable metric might need these pods.
        active = Condition("ScalingActive", False, *_inactive(problems))
        desired = autoscaler.status.desired_replicas
        return Outcome(
            None, desired, metrics=metrics, conditions=(GOT_SCALE, active), problems=problems, history=history
        )
    active = Condition(
        "ScalingActive",
        True,
        "ValidMetricFound",
        f"the HPA was able to successfully calculate a replica count from {name}",
    )
    up, down = rules_of(autoscaler)
    if spec.behavior is None:
        up = replace(up, policies=tuple(replace(each, period=dt.timedelta(seconds=round_s)) for each in up.policies))
    decision = decide(current, best.replicas, (low, high), history.recommendations, history.changes, now, up, down)
    remembered = History((*history.recommendations, Recommendation(now, best.replicas)), history.changes)
    limited = Condition("ScalingLimited", *decision.limited)
    if silences and best.replicas == current == decision.replicas:
        limited = Condition("ScalingLimited", True, silences[0].step.value, silences[0].message)
    if obstacle_to_zero and decision.replicas == 0 < current:
        decision = replace(decision, replicas=1)
        limited = Condition("ScalingLimited", True, obstacle_to_zero.step.value, obstacle_to_zero.message)
    if decision.replicas == current:
        reason, new_replicas = "", None
        able_to_scale = Condition("AbleToScale", True, *decision.stable)
    else:
        reason = "All metrics below target" if decision.replicas < current else f"{name} above target"
        new_replicas = decision.replicas
        able_to_scale = _rescale_condition(decision.replicas)
    return Outcome(
        new_replicas,
        decision.replicas,
        reason,
        metrics,
        (able_to_scale, active, limited),
        problems,
        _updated_history(remembered, current, decision.replicas, now, up, down),
    )


def rules_of(autoscaler: HorizontalPodAutoscaler) -> tuple[Rules, Rules]:
    """Return the rules for scaling up and for scaling down."""
    behaviour = autoscaler.spec.behavior
    up = behaviour.scale_up if behaviour is not None else None
    down = behaviour.scale_down if behaviour is not None else None
    return _rules(up, UP_WITHOUT_BEHAVIOUR if behaviour is None else DEFAULT_UP), _rules(down, DEFAULT_DOWN)


def _rules(configured: HPAScalingRules | None, default: Rules) -> Rules:
    if configured is None:
        return default
    window = configured.stabilization_window_seconds
    policies = tuple(
        RateLimit(policy.type, policy.value, dt.timedelta(seconds=policy.period_seconds))  # type: ignore[arg-type]
        for policy in configured.policies
    )
    return Rules(
        default.window if window is None else dt.timedelta(seconds=window),
        policies or default.policies,
        configured.select_policy,  # type: ignore[arg-type]
    )


def tolerances_of(autoscaler: HorizontalPodAutoscaler) -> Tolerances:
    """Return the tolerance for each direction. `behavior` may override the default (KEP-4951)."""
    behaviour = autoscaler.spec.behavior

    def tolerance(rules: HPAScalingRules | None) -> float:
        return TOLERANCE if rules is None or rules.tolerance is None else float(quantity.parse(rules.tolerance))

    return Tolerances(
        tolerance(behaviour.scale_up if behaviour else None), tolerance(behaviour.scale_down if behaviour else None)
    )


def _proposals(
    autoscaler: HorizontalPodAutoscaler,
    scale: Scale,
    measured: Sequence[Measurement],
    now: dt.datetime,
) -> _Proposals:
    proposals, statuses, problems, silences = [], [], [], []
    for metric, measurement in zip(autoscaler.spec.metrics, measured, strict=True):
        if scale.spec_replicas == 0 and metric.type not in ("Object", "External"):
            statuses.append(UNMEASURED)  # without pods, that is no problem
            continue
        try:
            if measurement.problem:
                raise UnusableMetricError(f"unable to get {metric_key(metric)}: {measurement.problem}")
            proposal = propose(metric, scale, measurement, tolerances_of(autoscaler), now)
        except UnusableMetricError as error:
            problems.append(Problem(f"FailedGet{metric.type}Metric", failed_for(metric, str(error)), value_of(metric)))
            statuses.append(UNMEASURED)
            continue
        if autoscaler.spec.min_replicas == 0 and proposal.replicas == 0 and (proposal.value or 0) > 0:
            # A target of type Value multiplies the ready pods. There is load, so let the new ones become ready.
            proposal = replace(proposal, replicas=scale.spec_replicas)
        gap = measurement.gap
        if gap and gaps.matters(gap, proposal.replicas, scale.spec_replicas, autoscaler.spec.min_replicas):
            if gap.step is not Step.NODE_SILENT:
                message = f"unable to get {metric_key(metric)}: {gap.message}"
                problems.append(Problem(f"FailedGet{metric.type}Metric", message, value_of(metric), gap))
                statuses.append(UNMEASURED)
                continue
            # As a recommendation, this also starts the stabilization window anew when the node returns.
            proposal = replace(proposal, replicas=scale.spec_replicas)
            silences.append(gap)
        proposals.append((proposal, name_of(metric)))
        statuses.append(status_of(metric, proposal))
    return _Proposals(proposals, tuple(statuses), tuple(problems), silences)


def _rescale_condition(replicas: int) -> Condition:
    message = f"the HPA controller was able to update the target scale to {replicas}"
    return Condition("AbleToScale", True, "SucceededRescale", message)


def _inactive(problems: Sequence[Problem]) -> tuple[str, str]:
    reason, message = problems[0][:2] if problems else ("FailedGetMetrics", "the autoscaler has no metrics")
    return reason, f"the HPA was unable to compute the replica count: {message}"


def _updated_history(
    history: History, current: int, replicas: int, now: dt.datetime, up: Rules, down: Rules
) -> History:
    changes = history.changes if replicas == current else (*history.changes, ScaleEvent(now, replicas - current))
    return History(still_needed(history.recommendations, now, up, down), still_counted(changes, now, up, down))
