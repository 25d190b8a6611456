"""Every kind that is stored goes through the same life: what conformance tests call its API operations.

create three → get → list, in the namespace and in all → watch → patch → update → status by patch and update → delete →
deletecollection; the watch has reported all of it.
"""

from __future__ import annotations

import asyncio
import json

import pytest

from tests.integration.conformance.conftest import APPLY, JSON_PATCH, STRATEGIC, TABLE, Api, unique
from tests.support.kinds import EXAMPLES, example_of, path_of, resources
from tests.support.patience import PATIENCE_S

# Of these a status update leaves labels and annotations as they are; of a Deployment, the labels.
STATUS_ALONE = {
    "devicetaintrules",
    "flowschemas",
    "prioritylevelconfigurations",
    "resourceclaims",
    "servicecidrs",
    "storageversionmigrations",
    "validatingadmissionpolicies",
    "volumeattachments",
}
APART = {  # tested by themselves
    ("storage.steersman.io/v1", "trashedvolumes"),
    ("v1", "events"),
    ("events.k8s.io/v1", "events"),
    ("apiextensions.k8s.io/v1", "customresourcedefinitions"),
    ("apiregistration.k8s.io/v1", "apiservices"),
}


async def test_no_stored_kind_is_left_out(api: Api) -> None:
    assert set(await resources(api)) == set(EXAMPLES) | APART


@pytest.mark.sample(10)
@pytest.mark.parametrize(("version", "plural"), EXAMPLES, ids=lambda value: value.replace("/", "-"))
async def test_a_kind_goes_through_its_life(api: Api, namespace: str, version: str, plural: str) -> None:
    resource = (await resources(api))[version, plural]
    example = example_of(version, plural)
    root = f"/{'api' if version == 'v1' else 'apis'}/{version}"
    path = path_of(resource, namespace, version, plural)
    mark = unique("m")
    names = [unique(letter) for letter in "abc"]
    if plural == "ipaddresses":
        names = ["192.0.2.1", "192.0.2.2", "2001:db8::1"]
    seen: list[tuple[str, str]] = []
    revision = (await api.get(f"{path}?labelSelector=mark={mark}"))["metadata"]["resourceVersion"]
    async with api.rest.watch(f"{path}?watch=1&labelSelector=mark={mark}&resourceVersion={revision}") as watch:
        for name in names:
            metadata = {"name": name, "labels": {"mark": mark}}
            made = await api.post(
                path, {"apiVersion": version, "kind": resource["kind"], **example, "metadata": metadata}
            )
            assert made["kind"] == resource["kind"]
            assert made["apiVersion"] == version
            assert made["metadata"]["uid"]
            assert made["metadata"]["creationTimestamp"]
            assert made["metadata"]["managedFields"][0]["operation"] == "Update"
        first = f"{path}/{names[0]}"
        assert (await api.get(first))["metadata"]["name"] == names[0]
        for where in (path, f"{root}/{plural}"):
            found = await api.get(f"{where}?labelSelector=mark={mark}")
            assert [item["metadata"]["name"] for item in found["items"]] == sorted(names)
            assert found["kind"] == resource["kind"] + "List"
        table = await api.get(f"{path}?labelSelector=mark={mark}", Accept=TABLE)
        assert [row["cells"][0] for row in table["rows"]] == sorted(names)
        assert all(len(row["cells"]) == len(table["columnDefinitions"]) for row in table["rows"])
        patched = await api.patch(first, {"metadata": {"annotations": {"patched": "true"}}})
        assert patched["metadata"]["annotations"]["patched"] == "true"
        patched = await api.patch(first, {"metadata": {"labels": {"s": "m"}}}, STRATEGIC)
        assert patched["metadata"]["labels"].items() >= {"mark": mark, "s": "m"}.items()
        patched = await api.patch(first, [{"op": "replace", "path": "/metadata/labels/s", "value": "j"}], JSON_PATCH)
        assert patched["metadata"]["labels"]["s"] == "j"
        applied = {
            "apiVersion": version,
            "kind": resource["kind"],
            "metadata": {"name": names[0], "labels": {"o": "1"}},
        }
        await api.patch(f"{first}?fieldManager=tester", applied, APPLY)
        for _ in range(20):  # controllers write, too
            updated = await api.get(first)
            updated["metadata"]["annotations"]["updated"] = "true"
            answer = await api.rest.ask("PUT", first, updated)
            if answer.status != 409:
                break
        assert answer.status == 200, answer.body
        assert answer.json["metadata"]["annotations"] | {"updated": "true"} == answer.json["metadata"]["annotations"]
        if resource["status"]:
            await through_status(api, first, plural)
        await api.delete(f"{path}/{names[0]}?gracePeriodSeconds=0")
        if "deletecollection" in resource["verbs"]:
            gone = await api.delete(f"{path}?labelSelector=mark={mark}&gracePeriodSeconds=0")
            assert gone["kind"] == resource["kind"] + "List"
        else:
            for name in names[1:]:
                await api.delete(f"{path}/{name}")
        async with asyncio.timeout(PATIENCE_S):
            while sum(kind == "DELETED" for kind, _ in seen) < 3:
                seen.append(await watch.next_summary())
    assert (await api.get(f"{path}?labelSelector=mark={mark}"))["items"] == []
    for name in names:
        of_one = [kind for kind, seen_name in seen if seen_name == name]
        assert of_one[0] == "ADDED"
        assert of_one[-1] == "DELETED"
        assert set(of_one[1:-1]) <= {"MODIFIED"}
    assert ("MODIFIED", names[0]) in seen


async def through_status(api: Api, path: str, plural: str) -> None:
    """Read, patch and update what lies under `/status`; the rest stays as it is."""
    before = await api.get(f"{path}/status")
    assert before["metadata"]["name"] == path.rpartition("/")[2]
    assert "status" in before  # JSON patches name places below it
    marks = {"labels": {"by-status": "yes"}, "annotations": {"by-status": "yes"}}
    patched = await api.patch(f"{path}/status", {"metadata": marks})
    taken = {name for name in marks if "by-status" in patched["metadata"][name]}
    assert taken == (set() if plural in STATUS_ALONE else {"annotations"} if plural == "deployments" else set(marks))
    if plural in (
        "deployments",
        "replicasets",
        "daemonsets",
        "statefulsets",
        "replicationcontrollers",
        "services",
        "pods",
    ):
        condition = {"type": "StatusPatched", "status": "True", "reason": "E2E", "message": "Set by a test"}
        body = json.dumps({"status": {"conditions": [condition]}, "spec": {"template": None, "ports": None}})
        patched = await api.patch(f"{path}/status", json.loads(body))
        assert any(found["type"] == "StatusPatched" for found in patched["status"]["conditions"])
        assert {key: patched["spec"].get(key) for key in ("template", "ports", "containers")} == {
            key: before["spec"].get(key) for key in ("template", "ports", "containers")
        }
    for _ in range(20):
        newest = await api.get(f"{path}/status")
        newest["metadata"]["annotations"]["by-update"] = "yes"
        answer = await api.rest.ask("PUT", f"{path}/status", newest)
        if answer.status != 409:
            break
    assert answer.status == 200, answer.body
