"""A label or annotation that is meant to protect something, and would not, is refused."""

from __future__ import annotations

import pytest

from steersman import ApiError, AsyncClient
from steersman_common.network import mesh
from steersman_control.api.local import LocalTransport
from steersman_control.ca.identity import AUTHENTICATED, MASTERS, Caller
from steersman_control.ingress.ownership import RESERVED_HOSTS
from tests.unit.control.sessions.plane import running_plane

PORTS = [{"port": 80}]


@pytest.mark.parametrize(
    ("kind", "name", "metadata", "message"),
    [
        ("namespaces", "default", {"labels": {mesh.LABEL: "Strict"}}, "Unsupported value"),
        ("services", "web", {"labels": {mesh.LABEL: "stirct"}}, "Unsupported value"),
        ("services", "headless", {"labels": {mesh.LABEL: mesh.STRICT}}, "a headless Service"),
        ("namespaces", "default", {"annotations": {RESERVED_HOSTS: "https://shop.example"}}, "write a host like"),
    ],
)
async def test_a_protection_without_effect_is_refused(kind, name, metadata, message):
    async with running_plane() as plane:
        await plane.create("Service", "web", spec={"ports": PORTS})
        await plane.create("Service", "headless", spec={"ports": PORTS, "clusterIP": "None"})
        client = AsyncClient(LocalTransport(plane.handlers, Caller("admin", frozenset((MASTERS, AUTHENTICATED)))))
        await client.patch("services", "web", {"metadata": {"labels": {mesh.LABEL: mesh.STRICT}}}, "default")
        with pytest.raises(ApiError, match=message):
            await client.patch(kind, name, {"metadata": metadata}, "default" if kind == "services" else "")
