"""A write may not give a setting a value that has no effect. A stored value of that kind blocks nothing."""

from __future__ import annotations

import pytest

from steersman import ApiError, AsyncClient
from steersman.document import annotations_of
from steersman_common.backups.savedobjects import RESTORE_MANAGER
from steersman_control.api.local import LocalTransport
from steersman_control.ca.identity import AUTHENTICATED, MASTERS, Caller
from tests.unit.control.sessions.plane import running_plane

SCALE_UP, SECRETS = "steersman.io/fast-scale-up", "steersman.io/mountable-secrets"


@pytest.fixture
async def client():
    async with running_plane() as plane:
        await plane.create("Namespace", "kube-system")
        yield AsyncClient(LocalTransport(plane.handlers, Caller("admin", frozenset((MASTERS, AUTHENTICATED)))))


async def annotate(client, annotations, name="kube-system"):
    await client.patch("namespaces", name, {"metadata": {"annotations": annotations}})


@pytest.mark.parametrize(
    ("key", "value", "message"),
    [
        (SCALE_UP, "True", '"true" or "false"'),
        ("steersman.io/allow-clear-text", "", '"true" or "false"'),
        ("steersman.io/component-traefik", "false", '"enabled" or "disabled"'),
        (SECRETS, "false", "can no longer be turned off"),
    ],
)
async def test_a_value_without_effect_is_refused(client, key, value, message):
    with pytest.raises(ApiError, match=f"{key}.*{message}"):
        await annotate(client, {key: value})
    await annotate(client, {key: value}, name="default")


async def test_a_restored_value_blocks_no_other_write(client):
    stored = {SCALE_UP: "yes", SECRETS: "false"}
    await annotate(AsyncClient(client.transport, field_manager=RESTORE_MANAGER), stored)
    await annotate(client, {"team": "a"})
    replaced = await client.update({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "kube-system"}})
    assert annotations_of(replaced).items() >= stored.items()
    with pytest.raises(ApiError, match=SCALE_UP):
        await annotate(client, {SCALE_UP: "no"})
    await annotate(client, {SCALE_UP: "false", SECRETS: None})
