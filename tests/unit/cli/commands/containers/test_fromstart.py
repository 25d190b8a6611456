"""A container that did not wait for its client."""

from unittest.mock import AsyncMock, Mock

import click
import pytest

from steersman._causes import NODE_SIMULATED
from steersman.errors import ApiError, Cause
from steersman.types import Pod
from steersman.v1.streams_pb2 import LogsResponse
from steersman_cli.commands.containers import fromstart

EXITED = {"name": "main", "containerID": "containerd://1", "state": {"terminated": {"exitCode": 0}}}


async def relay(status: dict, refusal: ApiError) -> None:
    async def logs(request):
        yield LogsResponse(data=request.stream.encode())

    spec = {"nodeName": "node-1", "containers": [{"name": "main"}]}
    pod = Pod.from_dict({"metadata": {"name": "once"}, "spec": spec, "status": status})
    client = Mock(attach=AsyncMock(side_effect=refusal), logs=logs)
    await fromstart.relay(client, pod, stdin=True, terminal=False, quiet=True)


async def test_if_the_container_has_not_waited_the_log_is_printed_and_the_command_fails(capsys):
    with pytest.raises(click.ClickException, match=r"may be incomplete"):
        await relay({"phase": "Succeeded", "containerStatuses": [EXITED]}, ApiError("InternalError", "exited"))
    assert tuple(capsys.readouterr()) == ("Stdout", "Stderr")


async def test_the_log_of_a_simulated_container_is_its_whole_output(capsys):
    refusal = ApiError("BadRequest", "simulated", causes=[Cause(NODE_SIMULATED, "simulated")])
    await relay({"phase": "Succeeded", "containerStatuses": [EXITED]}, refusal)
    assert capsys.readouterr().out == "Stdout"


async def test_a_rejected_pod_is_not_said_to_have_run():
    with pytest.raises(fromstart.CannotStartError, match="no memory"):
        await relay({"phase": "Failed", "message": "no memory"}, ApiError("InternalError", "not running"))
