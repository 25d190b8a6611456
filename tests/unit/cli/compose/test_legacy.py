"""`up` on a project that 0.2.0 started. legacy.json is the output of that version's converter."""

import json
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest

from steersman import streams
from steersman.types import Pod
from steersman_cli.compose.conversion.convert import convert
from steersman_cli.compose.loading.project import load
from steersman_cli.compose.releases._waiting import StartError
from steersman_cli.compose.releases.running import ProjectRunner, UpOptions
from steersman_common.changes import LAST_APPLIED

FILE = Path(__file__).with_name("legacy.yaml")
MOUNTS = b"""\
70 60 0:50 / / rw - overlay overlay rw
71 70 8:1 /var/lib/steersman/containers/4f2a/volumes/0 /var/lib/postgresql/data rw - ext4 /dev/sda1 rw
"""


@pytest.fixture(scope="module")
def project():
    return load([FILE])


def stored(name):
    workload = json.loads(FILE.with_suffix(".json").read_text())["machines"][name]
    workload["metadata"]["annotations"] = {LAST_APPLIED: json.dumps(workload)}
    return workload


@pytest.fixture
def client(monkeypatch):
    """A cluster in which db and worker run. Each has files in a VOLUME of its image."""
    status = {"phase": "Running", "containerStatuses": [{"name": "main", "state": {"running": {}}}]}
    db, worker = stored("db"), stored("worker")
    pods = [Pod.from_dict(workload["spec"]["template"] | {"status": status}) for workload in (db, worker)]
    existing = {"deployments": [db], "jobs": [worker], Pod: pods}
    client = AsyncMock()
    client.list.side_effect = lambda kind, *_, **__: SimpleNamespace(items=existing.get(kind, []))

    async def run(_client, _pod, command, **_):
        return streams.Completed(0, MOUNTS if command[0] == "cat" else b"PG_VERSION\n", b"")

    monkeypatch.setattr(streams, "run", run)
    return client


async def up(client, project, **options):
    runner = ProjectRunner(client, "legacy", "legacy", print)
    await runner.up(convert(project, local=False), project, ("db", "worker"), 60, UpOptions(wait=False, **options))


async def test_no_recreate_keeps_the_containers(project, client, capsys):
    await up(client, project, no_recreate=True)
    applied = {document["kind"] for call in client.apply.call_args_list for document in call.args[0]}
    assert not applied & {"Deployment", "Job"}
    client.delete.assert_not_called()
    assert "service db keeps the container" in capsys.readouterr().out


@pytest.mark.parametrize(("keys", "force"), [({"image": "postgres:17"}, False), ({}, False), ({}, True)])
async def test_a_container_with_data_in_a_volume_of_its_image_is_not_replaced(project, client, keys, force):
    with pytest.raises(StartError, match="db keeps /var/lib/postgresql/data inside its container"):
        await up(client, project.with_service("db", **keys), force_recreate=force)
    client.apply.assert_not_called()
