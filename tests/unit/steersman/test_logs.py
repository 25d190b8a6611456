"""A followed log waits for a container that is starting, and for no other."""

from unittest.mock import AsyncMock, Mock

import pytest

from steersman import ApiError, AsyncClient
from steersman.types import Pod
from steersman.v1.streams_pb2 import LogsResponse
from steersman_common.kubelet.state import ContainerLocal, Waiting
from steersman_common.kubelet.streams import RefusedError
from steersman_control.transport.duplex import refusal
from steersman_node.pods.podlogs import log_attempt


def agent_error(reason, *, without):
    with pytest.raises(RefusedError) as caught:
        log_attempt(Pod(), "main", ContainerLocal("main", state=Waiting(reason)), previous=False)
    caught.value.frame.refused.ClearField(without)
    return refusal(caught.value.frame.refused)


async def follow_after(*errors):
    remaining = list(errors)

    async def stream(*_):
        if remaining:
            raise remaining.pop()
        yield LogsResponse(data=b"started\n")

    client = AsyncClient(Mock(stream=stream))
    client.pause = AsyncMock()
    return [line async for line in client.logs("web", follow=True)]


async def test_the_cause_alone_identifies_a_starting_container():
    starting = [agent_error(reason, without="message") for reason in ("ContainerCreating", "PodInitializing")]
    assert await follow_after(*starting) == ["started"]
    with pytest.raises(ApiError):
        await follow_after(agent_error("ImagePullBackOff", without="message"))
