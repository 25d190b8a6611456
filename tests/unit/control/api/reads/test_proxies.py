"""Which nodes `CheckProxies` waits for, and who may call it."""

from unittest.mock import AsyncMock

import msgspec
import pytest

from steersman.errors import ApiError, unavailable
from steersman.v1 import objects_pb2 as pb
from steersman.v1.streams_pb2 import ExitStatus, StreamFrame
from steersman.version import VERSION
from steersman_common.nodes.inspections import TOO_OLD, CheckHttps
from steersman_control.api.handlers import Handlers
from steersman_control.testcluster.streams import open_for_why
from tests.unit.control.api.conftest import node
from tests.unit.control.api.reads.readers import user_with

HOST = "shop.example"
LOADING = "its proxy has not received the host"


@pytest.fixture
async def questions(api):
    """The questions that the agents get. Each node is named after its answer."""
    asked = []

    async def open_stream(start):
        asked.append(msgspec.json.decode(start.inspect.question, type=CheckHttps))
        match start.inspect.node:
            case "serving" | "loading" as name:
                answer = msgspec.json.encode(LOADING if name == "loading" else "")
                frames = [StreamFrame(stdout=answer), StreamFrame(exit=ExitStatus())]
            case "old":
                frames = [StreamFrame(refused={"message": TOO_OLD})]
            case "simulated":
                return await open_for_why(None, start)
            case _:
                raise unavailable("it is not connected")
        return AsyncMock(receive=AsyncMock(side_effect=frames))

    api.handlers = Handlers(api.context, open_stream=open_stream)
    api.client = api.client_of(api.admin)
    for name in ("serving", "loading", "old", "simulated", "silent", "lost"):
        status = {
            "nodeInfo": {"kubeletVersion": f"v1.37.0+steersman.{VERSION}"},
            "conditions": [{"type": "Ready", "status": "Unknown" if name == "lost" else "True"}],
        }
        await api.client.create(node(name) | {"status": status})
    await api.client.create(ingress("shop", "cert"))
    return asked


def ingress(name, secret, hosts=(HOST,)):
    spec = {"tls": [{"hosts": list(hosts), "secretName": secret}], "rules": [{"host": HOST}]}
    return document("networking.k8s.io/v1", "Ingress", name) | {"spec": spec}


def document(version, kind, name):
    return {"apiVersion": version, "kind": kind, "metadata": {"name": name, "namespace": "default"}}


async def check(api, caller, host=HOST):
    request = pb.CheckProxiesRequest(namespace="default", name="shop", host=host)
    return dict((await api.handlers.check_proxies(request, caller)).delays)


async def test_a_ready_node_is_waited_for_until_it_answers(api, questions):
    assert await check(api, api.admin) == {"loading": LOADING, "silent": "it is not connected"}
    assert set(questions) == {CheckHttps(HOST)}


async def test_the_certificate_is_asked_for_once_it_exists(api, questions):
    await api.client.create(document("v1", "Secret", "cert"))
    await check(api, api.admin)
    assert set(questions) == {CheckHttps(HOST, ("default/cert",))}


@pytest.mark.parametrize("hosts", [(HOST,), ()])
async def test_the_certificate_of_another_ingress_with_the_host_counts_too(api, questions, hosts):
    for obj in (ingress("older", "other", hosts), document("v1", "Secret", "other")):
        await api.client.create(obj)
    await check(api, api.admin)
    assert set(questions) == {CheckHttps(HOST)}, "without a Secret of its own, any certificate will do"
    questions.clear()
    await api.client.create(document("v1", "Secret", "cert"))
    await check(api, api.admin)
    assert set(questions) == {CheckHttps(HOST, ("default/cert", "default/other"))}


async def test_no_agent_is_asked_about_another_host_or_without_the_permission(api, questions):
    with pytest.raises(ApiError, match=r"no Ingress shop with the TLS host other\.example"):
        await check(api, api.admin, "other.example")
    with pytest.raises(ApiError, match="cannot get"):
        await check(api, await user_with(api, resources=["pods"], verbs=["get"]))
    assert not questions
