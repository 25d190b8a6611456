"""Our definitions, as the API takes them."""

from __future__ import annotations

import pytest

from control.ingress.gateway.definitions import definitions
from steersman.errors import ApiError
from tests.unit.control.sessions.plane import Plane


async def test_the_api_takes_them() -> None:
    plane = Plane()
    for definition in definitions():
        try:
            await plane.client.create(definition)
        except ApiError as error:
            pytest.fail(f"{definition['metadata']['name']}: {error}")
