"""How Compose reads the status of a pod that has failed."""

import asyncio
import math
from types import SimpleNamespace

import pytest

from steersman.types import Pod
from steersman_cli.compose.releases._inspection import InspectionError, _report
from steersman_cli.compose.releases._states import Container
from steersman_control.sessions.podstatus import STATUS_UNKNOWN, merged_status
from tests.support.patience import PATIENCE_S

NEVER_STARTED = {"state": {"waiting": {"reason": "ContainerCreating"}}}
LOST = {"containerID": "containerd://1", "state": {"terminated": STATUS_UNKNOWN}}


def evicted(container):
    reported = {"phase": "Failed", "message": "low disk", "containerStatuses": [{"name": "web"} | container]}
    spec = {"restartPolicy": "Never", "containers": [{"name": "web", "image": "busybox"}]}
    return Pod.from_dict({"metadata": {"name": "web"}, "spec": spec, "status": merged_status(reported, {})})


@pytest.mark.parametrize(("container", "error"), [(NEVER_STARTED, "low disk"), (LOST, "")])
def test_a_failed_pod_is_a_start_error_only_if_its_container_never_started(container, error):
    assert Container(evicted(container)).start_error == error


@pytest.mark.parametrize(("container", "message"), [(NEVER_STARTED, "low disk"), (LOST, r"exited \(137\)")])
async def test_an_inspection_without_a_time_limit_ends_with_its_pod(container, message):
    async def get(*_arguments):
        return evicted(container)

    with pytest.raises(InspectionError, match=message):
        await asyncio.wait_for(_report(SimpleNamespace(get=get), "default", "web", math.inf), PATIENCE_S)
