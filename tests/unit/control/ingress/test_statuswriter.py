"""When a status that cannot be written is reported, and when it is tried again."""

from __future__ import annotations

from collections.abc import AsyncIterator

import pytest

from steersman_control.ingress.gateway.views import GRPCRoute
from steersman_control.ingress.gatewayobjects import DISCOVERY_INTERVAL_S
from steersman_control.ingress.statuswriter import FIRST_RETRY_S, REPORT_AFTER_S, StatusWrite, StatusWriter
from tests.unit.control.sessions.plane import Plane, running_plane

ROUTE = GRPCRoute.from_dict({"metadata": {"name": "shop", "namespace": "default", "uid": "1"}})


@pytest.fixture
async def plane() -> AsyncIterator[Plane]:
    async with running_plane() as plane:
        yield plane


@pytest.fixture
def writer(plane: Plane) -> StatusWriter:
    return StatusWriter(plane.client, plane.clock)


@pytest.fixture
def unserved(plane: Plane) -> StatusWrite:
    """A write in a version that the API does not serve, as after the kind's definition was replaced."""
    resource = "gateway.networking.k8s.io/v1alpha2/GRPCRoute"
    request = plane.client.patch_request(resource, ROUTE.name, {"status": {}}, ROUTE.namespace, subresource="status")
    return StatusWrite(ROUTE, request)


async def test_failures_until_a_new_version_is_discovered_are_not_reported(
    plane: Plane, writer: StatusWriter, unserved: StatusWrite
) -> None:
    for pause_s in (0, 0, DISCOVERY_INTERVAL_S):
        plane.clock.advance(pause_s)
        await writer.write([unserved])
        assert (writer.reports, writer.retry_s) == ([], FIRST_RETRY_S)


async def test_a_lasting_failure_is_reported_and_retried_less_often(
    plane: Plane, writer: StatusWriter, unserved: StatusWrite
) -> None:
    for _ in range(2):
        await writer.write([unserved])
        plane.clock.advance(REPORT_AFTER_S / 2)
    await writer.write([unserved])
    (report,) = writer.reports
    assert 'no matches for kind "GRPCRoute"' in report.message
    assert writer.retry_s == 2 * FIRST_RETRY_S


async def test_a_failure_that_has_ended_does_not_count_towards_a_later_one(
    plane: Plane, writer: StatusWriter, unserved: StatusWrite
) -> None:
    await writer.write([unserved])
    await writer.write([])
    plane.clock.advance(REPORT_AFTER_S)
    await writer.write([unserved])
    assert writer.reports == []
