"""The scenario for the garbage collector: five ConfigMaps that own each other."""

from __future__ import annotations

from random import Random

from tests.differential.areas.controllers.scenario import (
    CORE,
    LABELS,
    Scenario,
    delete,
)
from tests.differential.engine.documents import Json
from tests.differential.engine.steps import Step
from tests.differential.inputs.choices import some

CONFIG_MAPS = f"{CORE}/configmaps"
NAMES = "abcde"


def garbage(rng: Random) -> Scenario:
    setup = []
    for index, name in enumerate(NAMES):
        metadata = {"name": name, "labels": LABELS, "ownerReferences": _owners(rng, NAMES[:index])}
        metadata |= some(rng, 0.3, finalizers=[["example.test/a"]])
        setup.append(Step("create", CONFIG_MAPS, {"metadata": metadata}))

    def changes() -> list[Step]:
        name = rng.choice(NAMES)
        absent_kind = rng.choice(("ConfigMap", "Secret", "Unknown"))
        patches = (
            {"finalizers": None},
            {"ownerReferences": None},
            {"ownerReferences": _owners(rng, NAMES.replace(name, ""))},
            {"ownerReferences": [{"apiVersion": "v1", "kind": absent_kind, "name": "a", "uid": "other"}]},
        )
        path = f"{CONFIG_MAPS}/{name}"
        return [delete(rng, path), Step("merge", path, {"metadata": rng.choice(patches)})]

    return Scenario(setup, changes, [f"{CONFIG_MAPS}?app=a"])


def _owners(rng: Random, candidates: str) -> list[Json]:
    references = []
    for name in rng.sample(candidates, min(len(candidates), rng.randint(1, 2))):
        reference = {"apiVersion": "v1", "kind": "ConfigMap", "name": name, "uid": f"$UID:{name}"}
        references.append(reference | some(rng, blockOwnerDeletion=[True]))
    return references
