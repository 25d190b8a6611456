"""Scenarios for Deployments, StatefulSets and DaemonSets."""

from __future__ import annotations

from random import Random

from tests.differential.areas.controllers.scenario import (
    APPS,
    CLAIMS,
    NODE_TAINT,
    NODES,
    PODS,
    Scenario,
    change_pods,
    change_spec,
    claim,
    create_node,
    create_volume,
    create_workload,
    delete,
)
from tests.differential.engine.documents import Json
from tests.differential.engine.steps import Step
from tests.differential.inputs.choices import some

WORKING_IMAGES = ("v1", "v2", "v3")
ALL_IMAGES = (*WORKING_IMAGES, "bad1", "bad2")
POD_CHANGES = ("unready", "ready", "deleted", "exited", "held", "released")


def _rollout(rng: Random, path: str, images: tuple[str, ...] = ALL_IMAGES) -> Step:
    return change_spec(path, template={"spec": {"containers": [{"name": "c", "image": rng.choice(images)}]}})


def deployment(rng: Random) -> Scenario:
    path, amounts = f"{APPS}/deployments/a", (0, 1, 2, "25%", "50%", "100%")
    rolling = {"rollingUpdate": {"maxSurge": rng.choice(amounts), "maxUnavailable": rng.choice(amounts)}}
    creation = create_workload(
        "deployments",
        replicas=rng.randint(1, 6),
        strategy=rng.choice((rolling, rolling, {}, {"type": "Recreate"})),
        **some(rng, 0.3, revisionHistoryLimit=(0, 1), progressDeadlineSeconds=[8], minReadySeconds=[1]),
    )

    def changes() -> list[Step]:
        annotation = {"metadata": {"annotations": {"kubernetes.io/change-cause": rng.choice("ab")}}}
        return [
            *3 * [_rollout(rng, path)],
            *2 * [change_spec(path, replicas=rng.randint(0, 8))],
            change_spec(path, paused=rng.random() < 0.6),
            change_pods(rng, "unready", "ready", count=9),
            change_pods(rng, "deleted", "exited", "held", "released", "relabelled"),
            rng.choice((Step("merge", path, annotation), delete(rng, path), creation)),
        ]

    return Scenario([creation], changes, [f"{APPS}/deployments", f"{APPS}/replicasets", PODS])


def _statefulset_settings(rng: Random) -> Json:
    strategies = (
        {"type": "OnDelete", "rollingUpdate": None},
        {"type": "RollingUpdate", "rollingUpdate": {"partition": rng.randint(0, 3)}},
        {"type": "RollingUpdate", "rollingUpdate": {"maxUnavailable": 2}},
    )
    retention = {event: rng.choice(("Retain", "Delete")) for event in ("whenDeleted", "whenScaled")}
    return some(
        rng,
        0.4,
        updateStrategy=strategies,
        ordinals=[{"start": rng.randint(0, 2)}],
        persistentVolumeClaimRetentionPolicy=[retention],
    )


def statefulset(rng: Random) -> Scenario:
    path, setup = f"{APPS}/statefulsets/a", []
    spec = _statefulset_settings(rng)
    spec |= some(rng, podManagementPolicy=["Parallel"]) | some(rng, 0.2, revisionHistoryLimit=(0, 1))
    if rng.random() < 0.5:
        storage = {"storageClassName": "", "accessModes": ["ReadWriteMany"]}
        spec["volumeClaimTemplates"] = [claim("d", "1Gi", **storage)]
        for ordinal in range(6):
            reference = {"namespace": "$NS", "name": f"d-a-{ordinal}"}
            setup.append(create_volume(f"$ID-{ordinal}", claimRef=reference, **storage))
    creation = create_workload("statefulsets", replicas=rng.randint(1, 3), serviceName="s", **spec)

    def changes() -> list[Step]:
        return [
            *2 * [_rollout(rng, path)],
            *2 * [change_spec(path, replicas=rng.randint(0, 4))],
            change_spec(path, **_statefulset_settings(rng)),
            change_pods(rng, *POD_CHANGES),
            rng.choice((delete(rng, path), creation, change_pods(rng, "relabelled"))),
        ]

    return Scenario([*setup, creation], changes, [f"{APPS}/statefulsets", f"{APPS}/controllerrevisions", PODS, CLAIMS])


def daemonset(rng: Random) -> Scenario:
    path, one_at_a_time = f"{APPS}/daemonsets/a", {"rollingUpdate": {}}
    strategies = (
        {"type": "OnDelete"},
        {"rollingUpdate": {"maxUnavailable": 3}},
        {"rollingUpdate": {"maxUnavailable": "100%"}},
        {"rollingUpdate": {"maxUnavailable": 0, "maxSurge": 3}},
        one_at_a_time,
    )
    strategy = rng.choice(strategies)
    images = WORKING_IMAGES if strategy == one_at_a_time else ALL_IMAGES  # any node could be the one that gets stuck
    creation = create_workload("daemonsets", updateStrategy=strategy, **some(rng, 0.3, revisionHistoryLimit=(0, 1)))

    def changes() -> list[Step]:
        taint = {"key": "b", "effect": rng.choice(("NoSchedule", "NoExecute"))}
        node_patches = (
            {"spec": {"taints": rng.choice(([NODE_TAINT], [NODE_TAINT, taint]))}},
            {"spec": {"unschedulable": rng.random() < 0.7}},
            {"metadata": {"labels": {"pool": rng.choice("ab")}}},
        )
        return [
            *2 * [_rollout(rng, path, images)],
            *2 * [Step("merge", f"{NODES}/$ID-{rng.randint(1, 3)}", rng.choice(node_patches))],
            change_pods(rng, *POD_CHANGES),
            rng.choice((delete(rng, path), creation)),
        ]

    compared = [f"{APPS}/daemonsets", f"{APPS}/controllerrevisions", PODS]
    return Scenario([create_node(2), create_node(3), creation], changes, compared)
