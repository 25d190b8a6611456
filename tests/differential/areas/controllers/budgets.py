"""The scenario for PodDisruptionBudgets and evictions."""

from __future__ import annotations

from random import Random

from tests.differential.areas.controllers.scenario import (
    APPS,
    LABELS,
    PODS,
    Scenario,
    change_pods,
    change_spec,
    create,
    create_pod,
    create_workload,
    delete,
)
from tests.differential.engine.documents import Json
from tests.differential.engine.steps import Step
from tests.differential.inputs.choices import some

BUDGETS = "/apis/policy/v1/namespaces/$NS/poddisruptionbudgets"
STATEFULSET = f"{APPS}/statefulsets/a"


def budget(rng: Random) -> Scenario:
    def changes() -> list[Step]:
        return [
            *3 * [_eviction(rng)],
            change_pods(rng, "unready", "unready", "ready", "held", "released"),
            change_pods(rng, "unready"),
            change_spec(f"{BUDGETS}/a", **_limit(rng)),
            change_spec(STATEFULSET, replicas=rng.randint(0, 4)),
            rng.choice((_create_budget(rng, "b"), create_pod("bare"), delete(rng, STATEFULSET))),
        ]

    setup = [create_workload("statefulsets", replicas=3, podManagementPolicy="Parallel"), _create_budget(rng, "a")]
    return Scenario(setup, changes, [BUDGETS, PODS])


def _limit(rng: Random) -> Json:
    limit = dict.fromkeys(("minAvailable", "maxUnavailable"))
    return limit | {rng.choice(list(limit)): rng.choice((0, 1, 2, "34%", "50%", "100%"))}


def _create_budget(rng: Random, name: str) -> Step:
    selector = {} if rng.random() < 0.25 else {"matchLabels": LABELS}
    spec = _limit(rng) | some(rng, 0.85, selector=[selector])
    spec |= some(rng, 0.4, unhealthyPodEvictionPolicy=("AlwaysAllow", "IfHealthyBudget"))
    return create(BUDGETS, name, **spec)


def _eviction(rng: Random) -> Step:
    name = rng.choice(("a-0", "a-1", "a-2", "bare"))
    eviction = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": name}}
    return Step("create", f"{PODS}/{name}/eviction", eviction, some(rng, 0.2, dryRun=["All"]))
