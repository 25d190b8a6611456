"""`steer replace --force` never leaves an object deleted."""

import asyncio
import json

import pytest

from tests.interruptions import run
from tests.sim.undo.world import CLAIM, job, manifest


@pytest.fixture
def steer(env, tmp_path):
    async def result(command, *documents):
        (tmp_path / "file").write_text("\n---\n".join(map(json.dumps, documents)))
        return await asyncio.to_thread(run, command.split() + [f"--filename={tmp_path}/file"] * bool(documents), env)

    return result


async def exported(steer, name):
    return json.loads((await steer(f"get {name} -o json")).output)


async def test_an_exported_job_is_recreated_except_in_a_dry_run(steer):
    await steer("create", job("once"))
    old = await exported(steer, "job/once")
    for flags, is_same in (("--dry-run=server", True), ("", False)):
        result = await steer(f"replace --force {flags}", old)
        assert result.status == 0, result.output
        assert ((await exported(steer, "job/once"))["metadata"]["uid"] == old["metadata"]["uid"]) == is_same


async def test_one_invalid_manifest_keeps_all_objects(steer):
    await steer("create", manifest("ConfigMap", "a"), manifest("ConfigMap", "b"))
    before = [await exported(steer, f"cm/{name}") for name in "ab"]
    assert (await steer("replace --force", before[0], before[1] | {"data": {"no key": ""}})).status == 1
    assert [await exported(steer, f"cm/{name}") for name in "ab"] == before


async def test_the_old_object_is_put_back_if_the_new_address_is_taken(steer):
    await steer("create", *(manifest("Service", name, "spec: {ports: [{port: 80}]}") for name in "ab"))
    first, second = [await exported(steer, f"service/{name}") for name in "ab"]
    assert (await steer("replace --force", first | {"spec": second["spec"]})).status == 1
    assert (await exported(steer, "service/a"))["spec"] == first["spec"]


async def test_a_claim_is_deleted_neither_for_its_own_export_nor_with_its_owner(steer):
    await steer("create configmap owner")
    owner = await exported(steer, "cm/owner")
    await steer("create", manifest("PersistentVolumeClaim", "rows", owner=owner, spec=CLAIM | {"volumeName": "v"}))
    claim = await exported(steer, "pvc/rows")
    assert (await steer("replace --force", claim)).status == 0
    assert "--cascade=orphan" in (await steer("replace --force", owner)).output
    assert (await steer("replace --force --cascade=orphan", owner)).status == 0
    assert (await exported(steer, "pvc/rows"))["metadata"]["uid"] == claim["metadata"]["uid"]
