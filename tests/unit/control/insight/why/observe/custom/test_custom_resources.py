"""Custom resources are explained by their conditions and by what they own."""

import asyncio
import random

import pytest

from tests.e2e.diagnoses.shorthand import manifest
from tests.support.patience import PATIENCE_S
from tests.unit.control.api.customresources.conftest import CRD, cluster, cron_tab, definition  # noqa: F401 - a fixture

ANYTHING = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}


@pytest.fixture
async def client(cluster):  # noqa: F811
    await cluster.define(definition(schema=ANYTHING, subresources={}, selectableFields=[]))
    return cluster.client


def reports(kind, status, reason="", message=""):
    return {"conditions": [{"type": kind, "status": status, "reason": reason, "message": message}]}


@pytest.mark.parametrize(
    ("status", "state"),
    [
        (reports("Ready", "False", "ProvisioningFailed"), "wrong"),
        (reports("Degraded", "True"), "wrong"),
        ({"phase": "Failed"}, "wrong"),
        (reports("Ready", "False", "Suspended"), "fine"),
        (reports("Progressing", "False"), "fine"),
        ({"conditions": 3, "phase": []}, "fine"),
        ("text", "fine"),
    ],
)
async def test_only_a_reported_failure_is_listed(client, status, state):
    await client.create(cron_tab() | {"status": status})
    assert (await client.problems("default")).state == state


async def test_a_failed_run_is_not_listed_after_a_later_one_has_succeeded(client, cluster):  # noqa: F811
    await client.create(cron_tab("a", version="1") | {"status": {"phase": "Failed"}})
    cluster.context.clock.advance(60)
    await client.create(cron_tab("b", version="1") | {"status": {"phase": "Succeeded"}})
    assert (await client.problems("default")).state == "fine"
    assert (await client.why("crontabs", "a")).state == "fine"


@pytest.mark.parametrize(("phase", "state"), [("Succeeded", "fine"), ("Running", "wrong")])
async def test_a_later_run_is_found_if_the_stored_version_is_not_served(client, cluster, phase, state):  # noqa: F811
    await client.create(cron_tab("a", version="1") | {"status": {"phase": "Failed"}})
    document = await client.get(CRD, "crontabs.stable.example.com")
    (old,) = document["spec"]["versions"]
    document["spec"]["versions"] = [old | {"served": False, "storage": False}, old | {"name": "v2"}]
    changed = cluster.context.registry.changed
    await client.update(document)
    await asyncio.wait_for(changed.wait(), PATIENCE_S)
    cluster.context.clock.advance(60)
    later = cron_tab("b", version="1") | {"apiVersion": "stable.example.com/v2", "status": {"phase": phase}}
    await client.create(later)
    assert (await client.why("crontabs", "a")).state == state
    assert (await client.problems("default")).state == state


async def test_the_deepest_failure_is_the_cause_and_is_listed_once(client):
    parent = await client.create(
        cron_tab() | {"status": reports("Ready", "False", "Waiting", "not all parts are ready")}
    )
    child = cron_tab("b", version="99") | {"status": reports("Ready", "False", "Invalid", "no version 99")}
    owner = {"apiVersion": parent["apiVersion"], "kind": "CronTab", "name": "a", "uid": parent["metadata"]["uid"]}
    child["metadata"]["ownerReferences"] = [owner]
    await client.create(child)
    assert "no version 99 (CronTab b: spec.version=99)" in (await client.why("crontabs", "a")).answer
    assert [problem.object.name for problem in (await client.problems("default")).problems] == ["b"]


async def test_no_content_breaks_the_list(client):
    rng = random.Random(1)
    names = [
        "name",
        "kind",
        "key",
        "items",
        "namespace",
        "secretName",
        "secretRef",
        "template",
        "spec",
        "selector",
        "data",
        "args",
        "type",
        "status",
        "message",
    ]

    def anything(depth):
        scalar = rng.choice([1, True, "", "Pod", "CronTab", "c1", "False", "2026-01-01", 1.5])
        return (
            rng.choice([scalar, [anything(depth - 1)], {name: anything(depth - 1) for name in rng.sample(names, 4)}])
            if depth
            else scalar
        )

    for number in range(60):
        odd = {name: anything(1) for name in ("reason", "message", "lastTransitionTime")}
        status = {"phase": anything(1), "conditions": [{"type": "Ready", "status": "False", **odd}, anything(2)]}
        await client.create(cron_tab(f"c{number}") | {"spec": anything(3), "data": anything(2), "status": status})
    assert (await client.problems("default")).problems


def owned_by(resource, reference, fields):
    owner = {key: resource[key] for key in ("apiVersion", "kind")} | {"name": "a", "uid": resource["metadata"]["uid"]}
    return manifest(reference, fields | {"metadata": {"ownerReferences": [owner | {"controller": True}]}})


async def test_a_service_waits_for_the_resource_that_provides_its_pods(client):
    database = await client.create(cron_tab() | {"status": {"phase": "Initializing"}})
    await client.create(manifest("pod/db", {}))
    selector = {"app": "db", "role": "primary"}
    await client.create(owned_by(database, "svc/db-rw", {"spec": {"selector": selector, "ports": [{"port": 5432}]}}))
    answer = await client.why("services", "db-rw")
    assert (answer.state, answer.patch) == ("waiting", None)
    assert answer.command.startswith("steer why crontab")


async def test_an_operator_is_left_to_move_the_pod_that_its_budget_protects(client):
    database = await client.create(cron_tab())
    await client.create(owned_by(database, "pdb/primary", {"spec": {"minAvailable": 1, "selector": {}}}))
    status = {"expectedPods": 1, "currentHealthy": 1, "desiredHealthy": 1, "disruptionsAllowed": 0}
    await client.patch("pdb", "primary", {"status": status}, subresource="status")
    answer = await client.why("pdb", "primary")
    assert answer.fix.startswith("try the drain")
