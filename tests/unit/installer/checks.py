"""Stand-ins for the checks before a rollback."""

from __future__ import annotations

from contextlib import asynccontextmanager
from unittest.mock import patch

from steersman_installer.commands.upgradecheck import Checks
from steersman_installer.upgradecheck import downgrade
from tests.support.clusters import bootstrapped

LOST = "pv/data would stay resized down"


def checks(*ignored):
    @asynccontextmanager
    async def connect():
        yield await bootstrapped()

    return Checks(connect, ignored, [])


def with_shrunk_volume():
    """Let a check of the rollback find an error."""

    async def find(_client):
        yield LOST

    return patch.dict(downgrade.CHECKS, {"shrunk-volumes": downgrade.CHECKS["shrunk-volumes"]._replace(find=find)})
