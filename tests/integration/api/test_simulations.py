"""Simulations as members serve them: each in a process of its own, by the caller's rights."""

import pytest

from steersman.simulation import simulate
from tests.integration.api.conftest import ControlPlane

WEB = {
    "apiVersion": "apps/v1",
    "kind": "Deployment",
    "metadata": {"name": "web"},
    "spec": {
        "replicas": 2,
        "selector": {"matchLabels": {"app": "web"}},
        "template": {
            "metadata": {"labels": {"app": "web"}},
            "spec": {"containers": [{"name": "c", "image": "web:1"}]},
        },
    },
}


@pytest.mark.release
async def test_a_simulation_shows_what_would_be_and_changes_nothing(control: ControlPlane) -> None:
    async with control.client() as client:
        async with simulate(client) as copy:
            await copy.client.apply(WEB, check=True)
            forecast = await copy.foretell()
        assert [one.name for one in forecast.made] == ["web"]
        assert {(one.workload, one.reason) for one in forecast.pending} == {
            ("deployment.apps/web", "no nodes available to schedule pods")
        }
        assert (await client.list("deployments")).items == ()


@pytest.mark.release
async def test_a_user_can_start_a_simulation_right_after_the_previous_one(control: ControlPlane) -> None:
    async with control.client("alice") as client:
        for _ in range(2):
            async with simulate(client) as copy:
                assert not (await copy.foretell()).made


async def test_nobody_may_or_sees_more_in_a_simulation_than_in_the_cluster(control: ControlPlane) -> None:
    async with control.client("alice") as client, simulate(client) as copy:
        (result,) = await copy.client.apply(WEB)
        assert result.error is not None
        forecast = await copy.foretell()
    assert [(one.kind, one.name) for one in forecast.refused] == [("Deployment", "web")]
    assert 'User "alice" cannot' in forecast.refused[0].reason
    assert not forecast.made
