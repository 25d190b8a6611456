"""`steer why --fix` against a real member."""

import json

import pytest


@pytest.mark.release
async def test_a_fix_needs_permission_and_confirmation(steer):
    await steer("create deployment web --image nginx --replicas 0")
    await steer("rollout pause deployment/web")
    await steer("create rolebinding alice --clusterrole view --user alice")
    assert "cannot patch" in await steer("--as alice why deployment/web --fix --yes")
    assert "nothing was changed" in await steer("why deployment/web --fix")
    output = await steer("why deployment/web --fix --yes --no-wait")
    assert "Cause:   it is paused" in output
    assert "spec.paused: true -> false" in output
    assert f"steer undo {output.split()[-1]}" in output
    assert "Cause:   it is scaled to 0" in await steer("why deployment/web")


@pytest.mark.release
async def test_a_fix_that_leaves_a_problem_is_an_error(steer):
    await steer("run api --image nginx --labels app=frontend")  # no node runs it
    await steer("create service clusterip frontnd --tcp 80")
    output = await steer("why service/frontnd --fix --yes --timeout 1s")
    assert "steer undo" in output
    assert "error: the change was made, but" in output


async def test_the_code_of_a_cause_is_in_the_json_of_steer_and_of_rest(steer, rest, place):
    namespace = place.rpartition("/")[2]
    await steer(f"create deployment web --image nginx --replicas 0 -n {namespace}")
    await steer(f"rollout pause deployment/web -n {namespace}")
    assert json.loads(await steer(f"why deployment/web -o json -n {namespace}"))["code"] == "paused"
    assert [note["code"] for note in json.loads(await steer(f"why -o json -n {namespace}"))["notes"]] == ["paused"]
    assert (await rest.get(f"/why/apis/apps/v1/namespaces/{namespace}/deployments/web")).json["code"] == "paused"


@pytest.mark.release
async def test_a_fix_that_recreates_a_claim_advises_no_undo(steer, rest, place):
    classes = "/apis/storage.k8s.io/v1/storageclasses"
    await rest.made(classes, {"metadata": {"name": "archive"}, "provisioner": "kubernetes.io/no-provisioner"})
    spec = {
        "storageClassName": "archiev",
        "accessModes": ["ReadWriteOnce"],
        "resources": {"requests": {"storage": "1"}},
    }
    await rest.made(f"{place}/persistentvolumeclaims", {"metadata": {"name": "data"}, "spec": spec})
    output = await steer("why pvc/data --fix --yes --no-wait")
    await rest.ask("DELETE", f"{classes}/archive")
    assert "persistentvolumeclaim/data recreated" in output
    assert "steer undo" not in output.partition("data recreated")[2]
