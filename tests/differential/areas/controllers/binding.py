"""The scenario for binding claims to volumes."""

from __future__ import annotations

from random import Random

from tests.differential.areas.controllers.scenario import (
    CLAIMS,
    PODS,
    VOLUMES,
    Scenario,
    change_pods,
    change_spec,
    claim,
    create_pod,
    create_volume,
)
from tests.differential.engine.steps import Step
from tests.differential.inputs.choices import some

ACCESS_MODES = (["ReadWriteMany"], ["ReadWriteOnce", "ReadWriteMany"], ["ReadWriteOncePod"])
BINDER_PATIENCE_S = 20


def binding(rng: Random) -> Scenario:
    storage_class = {"metadata": {"name": "$ID"}, "provisioner": "kubernetes.io/no-provisioner"}
    storage_class |= some(rng, volumeBindingMode=["WaitForFirstConsumer"], allowVolumeExpansion=[True])

    def changes() -> list[Step]:
        name, volume = rng.choice("ab"), f"{VOLUMES}/$ID-{rng.randint(1, 3)}"
        return [
            *2 * [_create_claim(rng, name)],
            *2 * [create_pod(name, volumes=[{"name": "d", "persistentVolumeClaim": {"claimName": name}}])],
            _create_volume(rng, 1),
            Step("delete", f"{CLAIMS}/{name}"),
            change_pods(rng, "deleted", "exited"),
            rng.choice((Step("delete", volume), change_spec(volume, claimRef=None))),
            change_spec(f"{CLAIMS}/{name}", resources={"requests": {"storage": "4Gi"}}),
        ]

    setup = [
        Step("create", "/apis/storage.k8s.io/v1/storageclasses", storage_class),
        _create_volume(rng, 2),
        _create_volume(rng, 3),
        Step("wait", body=1),
        _create_claim(rng, "a"),
    ]
    return Scenario(setup, changes, [f"{VOLUMES}?case=$ID", CLAIMS, PODS], BINDER_PATIENCE_S)


def _create_volume(rng: Random, gibibytes: int) -> Step:
    reference = {"namespace": "$NS", "name": rng.choice("ab")}
    options = some(rng, 0.2, accessModes=ACCESS_MODES, volumeMode=["Block"], claimRef=[reference])
    return create_volume(f"$ID-{gibibytes}", capacity={"storage": f"{gibibytes}Gi"}, **options)


def _create_claim(rng: Random, name: str) -> Step:
    volume = f"$ID-{rng.randint(1, 3)}"
    selector = {"matchLabels": {"name": volume}}
    options = some(rng, 0.2, accessModes=ACCESS_MODES, volumeMode=["Block"], volumeName=[volume], selector=[selector])
    return Step("create", CLAIMS, claim(name, f"{rng.randint(1, 3)}Gi", **options))
