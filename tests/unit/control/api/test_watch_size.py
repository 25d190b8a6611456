"""A watch sends a backlog in responses of limited size."""

import pytest

from steersman_control.api.reads import watches


@pytest.mark.parametrize("resumed", [False, True])
async def test_a_backlog_fits_grpcs_default_message_limit(api, resumed):
    start = (await api.client.list("configmaps")).revision
    names = [f"large-{number}" for number in range(6)]
    for name in names:
        metadata = {"name": name, "labels": {"large": "yes"}}
        await api.client.create(
            {"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": {"a": "x" * 900_000}}
        )
    received = []
    async for response in api.client.watch_batches("configmaps", labels="large", revision=start if resumed else 0):
        assert response.ByteSize() < 4 << 20
        received += [event.object.name for event in response.events]
        assert response.synced == (resumed or received == names)
        if received == names:
            break
    assert received == names


def test_a_revision_is_never_split_and_each_part_can_be_resumed_from():
    changes = [watches.Change(watches.ADDED, "key", bytes(1 << 20), revision, None) for revision in (3, 3, 5, 7)]
    parts = watches._split(watches.Batch(changes, 9))
    assert [(len(part.changes), part.revision) for part in parts] == [(2, 3), (1, 5), (1, 9)]
