"""The dashboard's actions on a Compose project keep the rules of its releases."""

from pathlib import Path
from types import SimpleNamespace
from unittest.mock import Mock

import click
import pytest

from steersman.config import ClusterConfig
from steersman_cli.commands.insight.dashboardactions import Compose
from steersman_cli.compose.releases import _images
from tests.sim.cli.releases import AFTER_MIGRATION, Releases, migration, plain
from tests.sim.undo.world import simulated


@simulated
async def test_a_restart_does_not_end_the_migration_of_an_interrupted_up(world):
    releases = Releases(world)
    await releases.up(web=plain(1))
    await releases.interrupted("migrate started", migrate=migration("migrates-slowly"), web=plain(2, **AFTER_MIGRATION))
    with pytest.raises(click.ClickException, match="service migrate is still running"):
        await Compose(namespace="p", project="p", verb="restart").perform(releases.client)
    assert not (await releases.client.get("jobs", "migrate", "p"))["spec"].get("suspend")


@simulated
async def test_down_removes_the_tags_of_the_releases_with_their_records(world, monkeypatch):
    releases, action = Releases(world), Compose(namespace="p", project="p", verb="down")
    await releases.up(web=plain(1))
    monkeypatch.setattr(_images, "prune", prune := Mock())
    config = ClusterConfig("test", (), Path(), None, None)
    session = SimpleNamespace(connect=world.client, registry_config=lambda: config)
    async with action.locked(session, releases.client) as client:
        await action.perform(client)
    cluster, project, remaining = prune.call_args.args
    assert (cluster.namespace, project, remaining, await releases.states()) == ("p", "p", [], {})
