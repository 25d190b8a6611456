"""Evaluates a HorizontalPodAutoscaler's measurements: the replica count to set, and the status that explains it.

Each metric proposes a number of pods; the largest counts. A metric that could not be measured proposes nothing, and
then the number is never lowered: what is not known may be what keeps the pods busy. When no metric could be measured,
nothing changes. Either way the condition ScalingActive says which and why. Source: KEP-117, Kubernetes' documentation
of horizontal pod autoscaling and its controller.
"""

from __future__ import annotations

import datetime as dt
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Any, Final, NamedTuple

from control.autoscale.behaviour import (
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
from control.autoscale.proposals import (
    Measurement,
    Scale,
    failed_for,
    metric_key,
    name_of,
    propose,
    status_of,
    value_of,
)
from control.autoscale.replicas import Proposal, Tolerances, UnusableMetricError
from steersman import quantity
from steersman.types.autoscaling import HorizontalPodAutoscaler, HPAScalingRules

TOLERANCE: Final = 0.1  # Kubernetes' --horizontal-pod-autoscaler-tolerance
UNMEASURED: Final = {"type": ""}  # keeps a metric's place in the status: clients find its neighbours by number


@dataclass(frozen=True, slots=True)
class History:
    """What earlier rounds leave to later ones; lost with the leader, as Kubernetes loses it."""

    recommendations: tuple[Recommendation, ...] = ()
    changes: tuple[ScaleEvent, ...] = ()

    @classmethod
    def before(cls, replicas: int, now: dt.datetime) -> History:
        """Of an autoscaler that is looked at for the first time: as if the pods there are had just been recommended.

        So scaling down waits its full window after a change of leaders, too.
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
    """A metric that proposes nothing.

    Attributes:
        reason: of the event and the condition.
        message: why.
        value: what of the metric could not be had.
    """

    reason: str
    message: str
    value: str


GOT_SCALE: Final = Condition(
    "AbleToScale", True, "SucceededGetScale", "the HPA controller was able to get the target's current scale"
)


@dataclass(frozen=True, slots=True)
class Outcome:
    """The result of evaluating an autoscaler.

    Attributes:
    replicas: what to set; None: leave the target alone.
    desired: what the status reports as desired.
    why: the reason of a change, as the event states it.
    metrics: status.currentMetrics, one for each of spec.metrics; that of one without a measurement is `UNMEASURED`.
    conditions: those to set.
    problems: the metrics that could not be measured, for events.
    history: for the next round.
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
) -> Outcome:
    """Decide about one autoscaler whose target's scale could be read; `measured` belongs to spec.metrics, one each.

    Without `history` it is looked at for the first time.
    """
    spec = autoscaler.spec
    current, low, high = scale.spec_replicas, spec.min_replicas, spec.max_replicas
    history = history or History.before(current, now)
    if current == 0 and low > 0:
        paused = Condition(
            "ScalingActive",
            False,
            "ScalingDisabled",
            "scaling is disabled since the replica count of the target is zero",
        )
        return Outcome(None, 0, conditions=(GOT_SCALE, paused), history=history)
    if current > high or current < low:
        bounded = decide(current, current, (low, high), (), (), now)
        side = "above Spec.MaxReplicas" if current > high else "below Spec.MinReplicas"
        limited = Condition("ScalingLimited", *bounded.limited)
        return Outcome(
            bounded.replicas,
            bounded.replicas,
            f"Current number of replicas {side}",
            conditions=(_rescaled(bounded.replicas), limited),
            history=_after(history, current, bounded.replicas, now, *rules_of(autoscaler)),
        )
    found, metrics, problems = _proposals(autoscaler, scale, measured, now)
    best, name = max(found, key=lambda one: one[0].replicas, default=(None, ""))
    if best is None or (problems and best.replicas < current):
        # What could not be measured may be what keeps the pods busy.
        active = Condition("ScalingActive", False, *_inactive(problems))
        return Outcome(
            None, current, metrics=metrics, conditions=(GOT_SCALE, active), problems=problems, history=history
        )
    active = Condition(
        "ScalingActive",
        True,
        "ValidMetricFound",
        f"the HPA was able to successfully calculate a replica count from {name}",
    )
    up, down = rules_of(autoscaler)
    decision = decide(current, best.replicas, (low, high), history.recommendations, history.changes, now, up, down)
    remembered = History((*history.recommendations, Recommendation(now, best.replicas)), history.changes)
    if decision.replicas == current:
        why, chosen = "", None
        able = Condition("AbleToScale", True, *decision.stable)
    else:
        why = "All metrics below target" if decision.replicas < current else f"{name} above target"
        chosen = decision.replicas
        able = _rescaled(decision.replicas)
    return Outcome(
        chosen,
        decision.replicas,
        why,
        metrics,
        (able, active, Condition("ScalingLimited", *decision.limited)),
        problems,
        _after(remembered, current, decision.replicas, now, up, down),
    )


def rules_of(autoscaler: HorizontalPodAutoscaler) -> tuple[Rules, Rules]:
    """How fast it may scale up and down."""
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
    """How far from one the ratio must be (KEP-4951 for the behaviours' own)."""
    behaviour = autoscaler.spec.behavior

    def of(rules: HPAScalingRules | None) -> float:
        return TOLERANCE if rules is None or rules.tolerance is None else float(quantity.parse(rules.tolerance))

    return Tolerances(of(behaviour.scale_up if behaviour else None), of(behaviour.scale_down if behaviour else None))


def _proposals(
    autoscaler: HorizontalPodAutoscaler,
    scale: Scale,
    measured: Sequence[Measurement],
    now: dt.datetime,
) -> tuple[list[tuple[Proposal, str]], tuple[dict[str, Any], ...], tuple[Problem, ...]]:
    """What the metrics propose, by name; their entries in the status; what is wrong with those that propose nothing."""
    found, statuses, problems = [], [], []
    for metric, one in zip(autoscaler.spec.metrics, measured, strict=True):
        try:
            if one.problem:
                raise UnusableMetricError(f"unable to get {metric_key(metric)}: {one.problem}")
            proposal = propose(metric, scale, one, tolerances_of(autoscaler), now)
        except UnusableMetricError as error:
            problems.append(Problem(f"FailedGet{metric.type}Metric", failed_for(metric, str(error)), value_of(metric)))
            statuses.append(UNMEASURED)
            continue
        found.append((proposal, name_of(metric)))
        statuses.append(status_of(metric, proposal))
    return found, tuple(statuses), tuple(problems)


def _rescaled(replicas: int) -> Condition:
    message = f"the HPA controller was able to update the target scale to {replicas}"
    return Condition("AbleToScale", True, "SucceededRescale", message)


def _inactive(problems: Sequence[Problem]) -> tuple[str, str]:
    reason, message = problems[0][:2] if problems else ("FailedGetMetrics", "the autoscaler has no metrics")
    return reason, f"the HPA was unable to compute the replica count: {message}"


def _after(history: History, current: int, replicas: int, now: dt.datetime, up: Rules, down: Rules) -> History:
    changes = history.changes if replicas == current else (*history.changes, ScaleEvent(now, replicas - current))
    return History(still_needed(history.recommendations, now, up, down), still_counted(changes, now, up, down))
