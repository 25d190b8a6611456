"""The scenario for HorizontalPodAutoscalers, on external metrics whose names give their values."""

from __future__ import annotations

from random import Random

from tests.differential.areas.controllers.scenario import APPS, PODS, Scenario, change_spec, create, create_workload
from tests.differential.engine.documents import Json
from tests.differential.engine.steps import Step
from tests.differential.inputs.choices import some

AUTOSCALERS = "/apis/autoscaling/v2/namespaces/$NS/horizontalpodautoscalers"
AUTOSCALER = f"{AUTOSCALERS}/a"
TARGET = f"{APPS}/statefulsets/a"
METRICS = ("load-0", "load-10", "load-21", "load-25", "load-40", "load-90", "absent")


def autoscaler(rng: Random) -> Scenario:
    def changes() -> list[Step]:
        return [
            *3 * [change_spec(AUTOSCALER, metrics=_metrics(rng))],
            change_spec(AUTOSCALER, minReplicas=rng.randint(1, 3), maxReplicas=rng.randint(3, 6)),
            change_spec(AUTOSCALER, behavior=_behavior(rng)),
            change_spec(TARGET, replicas=rng.choice((0, 1, 7))),
        ]

    compared = [AUTOSCALERS, f"{APPS}/statefulsets", f"{APPS}/controllerrevisions", PODS]
    setup = [
        create_workload("statefulsets", replicas=rng.randint(1, 3), podManagementPolicy="Parallel"),
        Step("settle", body={"paths": compared, "patience_s": Scenario.patience_s}),  # the first result counts its pods
        create(
            AUTOSCALERS,
            "a",
            scaleTargetRef={"apiVersion": "apps/v1", "kind": "StatefulSet", "name": "a"},
            maxReplicas=rng.randint(3, 6),
            metrics=_metrics(rng),
            behavior=_behavior(rng),
        ),
    ]
    return Scenario(setup, changes, compared)


def _metrics(rng: Random) -> list[Json]:
    target = {"type": "AverageValue", "averageValue": "10"}
    names = rng.sample(METRICS, rng.choice((1, 1, 2)))
    return [{"type": "External", "external": {"metric": {"name": name}, "target": target}} for name in names]


def _behavior(rng: Random) -> Json:
    """Return rules whose result does not depend on when they are evaluated: no window, and no limit that is reached."""
    behavior = {}
    for direction in ("scaleUp", "scaleDown"):
        behavior[direction] = {
            "stabilizationWindowSeconds": 0,
            "policies": [{"type": "Pods", "value": 100, "periodSeconds": 1}],
            "selectPolicy": rng.choice(("Max", "Max", "Min", "Disabled")),
        } | some(rng, 0.3, tolerance=("0", "0.3"))
    return behavior
