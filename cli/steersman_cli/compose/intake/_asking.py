"""Asks the cluster what its nodes have of a project's data."""

from __future__ import annotations

import asyncio
import json
from collections.abc import Collection
from typing import Final
from urllib.parse import urlencode

import msgspec

from steersman.client import AsyncClient
from steersman.errors import ApiError
from steersman.types import Node
from steersman.v1.objects_pb2 import SurveyDataRequest
from steersman_common.nodes.inspections import TOO_OLD
from steersman_common.volumes import hostdata
from steersman_common.volumes.hostdata import Findings, NodeFacts, Silence, Survey
from steersman_storage import nodepages

# Files that show that a host has Docker, or has had it.
_DOCKER_FILES: Final = (
    "/var/lib/docker/volumes/metadata.db",
    "/var/snap/docker/common/var-lib-docker/volumes/metadata.db",
    "/etc/docker/daemon.json",
    "/usr/bin/dockerd",
    "/usr/sbin/dockerd",
    "/usr/local/bin/dockerd",
)


async def ask(client: AsyncClient, survey: Survey) -> Findings:
    """Raises ApiError."""
    request = SurveyDataRequest(json=msgspec.json.encode(survey))
    try:
        response = await client.transport.unary("Objects", "SurveyData", request, timeout=hostdata.SURVEY_TIMEOUT_S)
    except ApiError as error:
        if error.reason != "MethodNotAllowed":
            raise
        findings = await _without_survey(client)
    else:
        findings = msgspec.json.decode(response.json, type=Findings)
    without_docker = await _without_docker(client, [name for name, why in findings.silent.items() if why.is_old])
    return msgspec.structs.replace(
        findings,
        nodes=findings.nodes | dict.fromkeys(without_docker, NodeFacts()),
        silent={name: why for name, why in findings.silent.items() if name not in without_docker},
    )


async def _without_survey(client: AsyncClient) -> Findings:
    # Serves 0.9.0: its members lack the call.
    try:
        nodes = await client.list(Node)
    except ApiError as error:
        if error.reason != "Forbidden":
            raise
        return Findings(is_administrator=False, is_incomplete=True)
    return Findings(silent={node.name: Silence(TOO_OLD, is_old=True) for node in nodes})


async def _without_docker(client: AsyncClient, nodes: Collection[str]) -> list[str]:
    """Return those of some nodes that have no trace of Docker."""
    # Serves 0.9.0: its agents cannot look for Docker's data. But when they are asked for the volumes in a path, they
    # report a file as unreadable, and a missing path not at all.
    query = urlencode({"parent": _DOCKER_FILES}, doseq=True)
    pages = await asyncio.gather(*(nodepages.read(client, node, "volumes", query) for node in nodes))
    without = []
    for node, (status, body) in zip(nodes, pages, strict=True):
        if status == 200 and json.loads(body)["unreadable"].keys().isdisjoint(_DOCKER_FILES):
            without.append(node)
    return without
