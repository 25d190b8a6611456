"""The call `SurveyData`: asks every node for the data that a Compose project has there outside the cluster.

Whoever may create claims in the namespace may call it, or `up` could only give such a user empty volumes. The paths in
the request, and all details of the answer, are for those who may export the volumes of every node. Others learn only
whether the volumes and services that they name have data. Creating directories needs the right to import volumes.
"""

from __future__ import annotations

from typing import Final

import msgspec

from steersman.errors import bad_request
from steersman.types import Node
from steersman.v1 import objects_pb2 as pb
from steersman_common.cluster import versions
from steersman_common.nodes.inspections import TOO_OLD, SurveyData
from steersman_common.process.concurrency import map_concurrently
from steersman_common.volumes import hostdata
from steersman_common.volumes.hostdata import DockerData, Findings, NodeFacts, Silence, Survey
from steersman_control.api.authorization import Access, require
from steersman_control.api.context import ApiContext
from steersman_control.ca.identity import Caller
from steersman_control.transport.duplex import OpenStream
from steersman_control.transport.questions import NODES_AT_ONCE, Unchecked, ask_agent

MAX_NAMES: Final = 1_000  # of volumes, directories and services in one survey
NODE_TIMEOUT_S: Final = hostdata.SURVEY_TIMEOUT_S - 10


async def survey_data(
    context: ApiContext, open_stream: OpenStream | None, request: pb.SurveyDataRequest, caller: Caller
) -> pb.SurveyDataResponse:
    """Raises ApiError."""
    survey = _decode(request.json)
    context.require(caller, "create", context.registry.find(name="persistentvolumeclaims"), survey.namespace)
    if survey.creates:
        require(context.authorizer, caller, _on_volumes("import"))
    is_administrator = context.authorizer.refusal(caller, _on_volumes("export")) is None
    if not is_administrator:
        survey = msgspec.structs.replace(survey, directories=())
    findings = Findings()
    if open_stream is not None:  # otherwise the cluster is a simulation
        findings = await _ask_all(open_stream, list(map(Node.from_dict, context.objects("Node", ""))), survey)
    return pb.SurveyDataResponse(json=msgspec.json.encode(findings if is_administrator else redacted(findings, survey)))


def _on_volumes(verb: str) -> Access:
    return Access(verb, "", "nodes", "", "", "volumes")


def _decode(encoded: bytes) -> Survey:
    try:
        survey = msgspec.json.decode(encoded, type=Survey)
    except msgspec.MsgspecError as error:
        raise bad_request(f"the survey is not valid: {error}") from None
    if not survey.namespace:
        raise bad_request("the survey must name a namespace")
    if len(survey.volumes) + len(survey.directories) + len(survey.new_services) > MAX_NAMES:
        raise bad_request(f"a survey can name at most {MAX_NAMES} volumes, directories and services")
    for directory in survey.directories:
        if not directory.path.startswith("/") or "\0" in directory.path:
            raise bad_request(f"{directory.path!r} is not an absolute path")
    return survey


async def _ask_all(open_stream: OpenStream, nodes: list[Node], survey: Survey) -> Findings:
    copies = [copy for node in nodes for copy in hostdata.copies_on(node) if copy.volume in survey.volumes]

    async def ask(node: Node) -> NodeFacts | Silence:
        own_copies = [copy for copy in copies if (copy.node, copy.namespace) == (node.name, survey.namespace)]
        question = SurveyData(
            project=survey.project,
            volumes=survey.volumes,
            fingerprinted=tuple(copy.volume for copy in own_copies),
            directories=tuple(each.path for each in survey.directories if each.node == node.name),
            new_services=survey.new_services,
            creates=survey.creates,
        )
        return await _ask(open_stream, node, question)

    replies = await map_concurrently(ask, nodes, NODES_AT_ONCE)
    answers = dict(zip((node.name for node in nodes), replies, strict=True))
    return Findings(
        nodes={name: answer for name, answer in answers.items() if isinstance(answer, NodeFacts)},
        silent={name: answer for name, answer in answers.items() if isinstance(answer, Silence)},
        copies=tuple(copies),
    )


async def _ask(open_stream: OpenStream, node: Node, question: SurveyData) -> NodeFacts | Silence:
    version = versions.of_agent(node.status.node_info.kubelet_version)
    if not version or not (question.volumes or question.directories or question.new_services):
        return NodeFacts()  # a Node without a version has no agent of ours
    reply = await ask_agent(open_stream, node.name, question, NODE_TIMEOUT_S)
    if not isinstance(reply, Unchecked):
        return msgspec.json.decode(reply, type=NodeFacts)
    if reply.is_simulated:
        return NodeFacts()
    if reply.reason == TOO_OLD or version <= (0, 9, 0):  # Serves 0.9.0: its agents say nothing about Docker
        return Silence(reply.reason, is_old=reply.reason == TOO_OLD)
    last_report = DockerData.reported_by(node) or DockerData()
    return Silence(
        reply.reason, may_have_data=node.ready or last_report.may_concern(question.project, question.volumes)
    )


def redacted(findings: Findings, survey: Survey) -> Findings:
    """Return what a user who may not read volumes is told."""
    volumes, services = set(), set()
    for node, facts in findings.nodes.items():
        for name, volume in facts.volumes.items():
            if volume.has_files and not findings.is_used_up(node, name, survey.namespace):
                volumes.add(name)
        services |= {anonymous.service for anonymous in facts.anonymous if anonymous.name not in survey.volumes}
    return Findings(
        is_administrator=False,
        withheld_volumes=tuple(sorted(volumes)),
        withheld_services=tuple(sorted(services)),
        is_incomplete=any(silence.may_have_data for silence in findings.silent.values()),
    )
