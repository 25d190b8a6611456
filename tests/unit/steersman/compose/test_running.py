from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest

from steersman.compose.convert import PROJECT, SERVICE, convert
from steersman.compose.project import Project
from steersman.compose.running import ProjectRunner, StartError
from steersman.types import Job

LABELS = {PROJECT: "p", SERVICE: "migrate"}


class Jobs:
    """A cluster whose one Job is complete when it was asked for often enough."""

    def __init__(self, after: int) -> None:
        self.after = after

    async def list(self, kind, *_, **__):
        if kind is not Job:
            return SimpleNamespace(items=[])
        self.after -= 1
        complete = [{"type": "Complete", "status": "True"}] if self.after <= 0 else []
        template = {"metadata": {"labels": LABELS}}
        job = {"metadata": {"name": "migrate"}, "spec": {"template": template}, "status": {"conditions": complete}}
        return SimpleNamespace(items=[Job.from_dict(job)])


@pytest.mark.parametrize("ended", [True, False])
async def test_who_needs_its_work_waits_for_the_end_of_a_job(ended):
    jobs = Jobs(after=3)
    await ProjectRunner(jobs, "p", "p", print).ready(["migrate"], 60, ended=ended)
    assert jobs.after == 0


async def test_a_container_that_an_earlier_version_left_with_its_data_inside_is_not_replaced(tmp_path):
    def project(*volumes):
        return Project("p", {"services": {"db": {"image": "x", "volumes": list(volumes)}}}, ())

    old = convert(project(), local=False).services["db"][-1]
    del old["metadata"]["annotations"]
    client = AsyncMock()
    client.list.return_value = SimpleNamespace(items=[old])
    new = project({"type": "bind", "source": str(tmp_path), "target": "/var/lib/mysql"})
    with pytest.raises(StartError, match="keeps /var/lib/mysql inside its container"):
        await ProjectRunner(client, "p", "p", print).up(convert(new, local=False), new, (), 1)
    client.apply.assert_not_called()
