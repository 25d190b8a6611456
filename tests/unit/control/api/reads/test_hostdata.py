"""Who may learn what of the data that the nodes have outside the cluster."""

from unittest.mock import AsyncMock

import msgspec
import pytest

from steersman.errors import ApiError, unavailable
from steersman.v1 import objects_pb2 as pb
from steersman.v1.streams_pb2 import ExitStatus, StreamFrame
from steersman.version import VERSION
from steersman_common.nodes import conditionfields
from steersman_common.nodes.inspections import SurveyData
from steersman_common.volumes.hostdata import Copy, Directory, DockerData, Findings, NodeFacts, Survey, VolumeFacts
from steersman_control.api.handlers import Handlers
from steersman_control.ca.identity import AUTHENTICATED, Caller
from tests.unit.control.api.conftest import node
from tests.unit.control.api.reads.readers import user_with

FACTS = NodeFacts({"shop_data": VolumeFacts("/var/lib/docker/volumes/shop_data/_data", True, fingerprint="old")})
SURVEY = Survey("default", "shop", ("shop_data",), (Directory("node-1", "/etc"),))


async def add_node(api, *, is_up=True, version=VERSION, annotations=None):
    """Returns the questions that its agent gets."""
    questions = []

    async def open_stream(start):
        if not is_up:
            raise unavailable("it is not connected")
        questions.append(msgspec.json.decode(start.inspect.question, type=SurveyData))
        frames = [StreamFrame(stdout=msgspec.json.encode(FACTS)), StreamFrame(exit=ExitStatus())]
        return AsyncMock(receive=AsyncMock(side_effect=frames))

    api.handlers = Handlers(api.context, open_stream=open_stream)
    api.client = api.client_of(api.admin)
    document = node("node-1")
    document["metadata"]["annotations"] = annotations or {}
    document["status"] = {
        "nodeInfo": {"kubeletVersion": f"v1.37.0+steersman.{version}"},
        "conditions": [{"type": "Ready", "status": "True" if is_up else "Unknown"}],
    }
    await api.client.create(document)
    return questions


async def ask(api, caller, survey=SURVEY):
    response = await api.handlers.survey_data(pb.SurveyDataRequest(json=msgspec.json.encode(survey)), caller)
    return msgspec.json.decode(response.json, type=Findings)


async def limited_user(api):
    return await user_with(api, resources=["persistentvolumeclaims"], verbs=["create"])


async def test_an_administrator_gets_the_facts(api):
    questions = await add_node(api)
    assert (await ask(api, api.admin)).nodes == {"node-1": FACTS}
    assert questions[0].directories == ("/etc",)


async def test_a_limited_user_learns_only_that_there_is_data_and_names_no_path(api):
    questions = await add_node(api)
    assert await ask(api, await limited_user(api)) == Findings(is_administrator=False, withheld_volumes=("shop_data",))
    assert questions[0].directories == ()


@pytest.mark.parametrize(("namespace", "withheld"), [("default", ()), ("other", ("shop_data",))])
async def test_a_copy_frees_the_name_only_in_its_own_namespace(api, namespace, withheld):
    copy = Copy("node-1", "shop_data", namespace, "data", "old")
    await add_node(api, annotations={copy.annotation: msgspec.json.encode(copy).decode()})
    assert (await ask(api, await limited_user(api))).withheld_volumes == withheld


async def test_no_agent_is_asked_without_the_permission(api):
    questions = await add_node(api)
    user = await limited_user(api)
    for caller, survey in (
        (Caller("stranger", frozenset((AUTHENTICATED,))), SURVEY),
        (user, msgspec.structs.replace(SURVEY, namespace="kube-system")),
        (user, msgspec.structs.replace(SURVEY, creates=True)),
    ):
        with pytest.raises(ApiError) as refusal:
            await ask(api, caller, survey)
        assert refusal.value.reason == "Forbidden"
    assert questions == []


@pytest.mark.parametrize(
    ("version", "last_report", "may_have_data"),
    [
        (VERSION, None, False),
        (VERSION, DockerData(volumes=("blog_data",), projects=("blog",)), False),
        (VERSION, DockerData(volumes=("shop_data",)), True),
        (VERSION, DockerData(projects=("shop",)), True),
        (VERSION, DockerData(is_unknown=True), True),
        ("0.9.0", None, True),
    ],
)
async def test_a_node_that_is_down_is_judged_by_its_last_report(api, version, last_report, may_have_data):
    annotations = {conditionfields.ANNOTATION: conditionfields.annotation({last_report: ""})} if last_report else {}
    await add_node(api, is_up=False, version=version, annotations=annotations)
    assert (await ask(api, api.admin)).silent["node-1"].may_have_data == may_have_data
    assert (await ask(api, await limited_user(api))).is_incomplete == may_have_data
