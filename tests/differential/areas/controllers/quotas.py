"""The scenario for ResourceQuotas and LimitRanges."""

from __future__ import annotations

from random import Random

from tests.differential.areas.controllers.scenario import (
    CLAIMS,
    CORE,
    PODS,
    Scenario,
    change_pods,
    change_spec,
    claim,
    create,
    create_pod,
    create_workload,
    pod_template,
)
from tests.differential.engine.documents import Json
from tests.differential.engine.steps import Step
from tests.differential.inputs.choices import some

QUOTAS = f"{CORE}/resourcequotas"
POD_LIMITS = {
    "pods": "2",
    "requests.cpu": "1",
    "memory": "2Gi",
    "limits.cpu": "2",
    "limits.memory": "1536Mi",
    "count/pods": "2",
}
OTHER_LIMITS = {
    "services.nodeports": "1",
    "services": "2",
    "requests.storage": "2Gi",
    "count/secrets": "1",
    "slow.storageclass.storage.k8s.io/persistentvolumeclaims": "1",
}


def quota(rng: Random) -> Scenario:
    if rng.random() < 0.3:
        scope = rng.choice(("BestEffort", "NotBestEffort", "Terminating", "NotTerminating"))
        spec = {"scopes": [scope], "hard": dict(rng.sample(list(POD_LIMITS.items()), 1))}
    else:
        spec = {"hard": dict(rng.sample(list((POD_LIMITS | OTHER_LIMITS).items()), 4))}
    setup = [create(QUOTAS, "a", **spec)]
    if rng.random() < 0.5:
        limits = some(
            rng,
            default=[_amounts(rng)],
            defaultRequest=[{"cpu": "100m"}],
            max=[{"cpu": "1"}],
            min=[{"memory": "100Mi"}],
            maxLimitRequestRatio=[{"cpu": "4"}],
        )
        setup.append(create(f"{CORE}/limitranges", "a", limits=[{"type": "Container"} | limits]))
    return Scenario(setup, lambda: _changes(rng), [QUOTAS, PODS])


def _amounts(rng: Random) -> Json:
    return some(rng, 0.7, cpu=("100m", "500m", "1"), memory=("64Mi", "1Gi", "1G"))


def _changes(rng: Random) -> list[Step]:
    name = rng.choice("abc")
    resources = some(rng, 0.7, requests=[_amounts(rng)], limits=[{"cpu": "1", "memory": "1Gi"}])
    containers = [{"name": "c", "image": "v1", "resources": resources}]
    init = {"name": "i", "image": "v1", "resources": {"requests": _amounts(rng)}} | some(rng, restartPolicy=["Always"])
    pod_options = some(rng, 0.25, activeDeadlineSeconds=[600], initContainers=[[init]])
    ports = [{"name": f"p{number}", "port": 80 + number} for number in range(rng.randint(1, 2))]
    large_claim = claim("d", "3Gi", storageClassName="slow")
    resize = {"spec": {"containers": [{"name": "c", "resources": {"requests": {"cpu": "1"}}}]}}
    return [
        *4 * [create_pod(name, containers=containers, **pod_options)],
        create(f"{CORE}/services", name, ports=ports, type=rng.choice(("ClusterIP", "NodePort"))),
        change_spec(f"{CORE}/services/{name}", type="NodePort"),
        Step("create", CLAIMS, claim(name, rng.choice(("1Gi", "1500M")), storageClassName="slow")),
        create_workload(
            "statefulsets", template=pod_template(containers=containers), volumeClaimTemplates=[large_claim]
        ),
        Step("create", f"{CORE}/secrets", {"metadata": {"name": name}}),
        change_pods(rng, "exited", "deleted", "held"),
        Step("strategic", f"{PODS}/{name}/resize", resize),
    ]
