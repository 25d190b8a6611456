"""Requests for a custom resource in two versions, between which a webhook converts."""

from __future__ import annotations

from random import Random

from tests.differential.areas.definitions import DEFINITION, DEFINITIONS, TAKES_EFFECT_S, definition_of, thing, things
from tests.differential.areas.policies import ADMISSION
from tests.differential.areas.webhooks import NOT_FROM_CONTROLLERS
from tests.differential.engine.documents import Json, setting
from tests.differential.engine.steps import Sequence, Step
from tests.differential.inputs.choices import some
from tests.differential.webhooks.conversion import EDITS, FAILURES, FIELDS, ODD_EDITS


def sequence(rng: Random, odd: bool) -> Sequence:
    stored = rng.choice(list(FIELDS))
    definition = definition_of(_versions(stored))
    definition["spec"]["conversion"] = _conversion(rng, rng.choice(list(EDITS)))
    yield Step("create", DEFINITIONS, definition, observe="success")
    yield Step("served", things(stored))
    if rng.random() < 0.4:
        yield Step("create", f"{ADMISSION}/mutatingwebhookconfigurations", _admission_webhook(rng), observe="success")
        yield Step("wait", body=TAKES_EFFECT_S)
    version = rng.choice(list(FIELDS))
    yield Step("apply", f"{things(version)}/a", thing(version, {FIELDS[version]: 1}), {"fieldManager": "manager-a"})
    for _ in range(5):
        yield rng.choice(_requests(rng))
    if odd:
        change = {"conversion": _conversion(rng, rng.choice([*ODD_EDITS, *FAILURES]))}
    else:
        change = {"versions": _versions("v1" if stored == "v2" else "v2")}
    yield Step("merge", DEFINITION, {"spec": change}, observe="success")
    yield Step("wait", body=TAKES_EFFECT_S)
    for _ in range(4):
        yield rng.choice(_requests(rng))


def _requests(rng: Random) -> list[Step]:
    version, value = rng.choice(list(FIELDS)), rng.randint(1, 3)
    path, field = f"{things(version)}/a", FIELDS[version]
    manager = {"fieldManager": rng.choice(("manager-a", "manager-b"))} | some(rng, force=["true"])
    return [
        *2 * [Step("apply", path, thing(version, some(rng, 0.7, **{field: [value]}, note="xy")), manager)],
        Step("merge", path, {"spec": {field: value}}, some(rng, 0.3, dryRun=["All"])),
        Step("edit", path, [setting(["spec", "note"], rng.choice("xy"))]),
        Step("merge", f"{path}/status", {"status": {"ready": value}}),
        Step("get", path),
        Step("list", things(version)),
    ]


def _versions(stored: str) -> list[Json]:
    versions = []
    for name, field in FIELDS.items():
        properties = {
            "spec": {"type": "object", "properties": {field: {"type": "integer"}, "note": {"type": "string"}}},
            "status": {"type": "object", "properties": {"ready": {"type": "integer"}}},
        }
        version = {"name": name, "served": True, "storage": name == stored, "subresources": {"status": {}}}
        versions.append(version | {"schema": {"openAPIV3Schema": {"type": "object", "properties": properties}}})
    return versions


def _conversion(rng: Random, behaviour: str) -> Json:
    webhook = {
        "clientConfig": {"url": f"$WEBHOOKS/converter/{behaviour}", "caBundle": "$CA"},
        "conversionReviewVersions": rng.choice((["v1"], ["v1beta1", "v1"])),
    }
    return {"strategy": "Webhook", "webhook": webhook}


def _admission_webhook(rng: Random) -> Json:
    """Return a webhook that is registered for one version only."""
    rule = {
        "apiGroups": ["$ID.example.test"],
        "apiVersions": [rng.choice(list(FIELDS))],
        "resources": ["things"],
        "operations": ["*"],
    }
    webhook = {
        "name": "a.example.test",
        "clientConfig": {"url": "$WEBHOOKS/a/label", "caBundle": "$CA"},
        "rules": [rule],
        "matchConditions": [NOT_FROM_CONTROLLERS],
        "matchPolicy": rng.choice(("Equivalent", "Equivalent", "Exact")),
        "sideEffects": "None",
        "admissionReviewVersions": ["v1"],
    }
    return {"metadata": {"name": "$ID"}, "webhooks": [webhook]}
