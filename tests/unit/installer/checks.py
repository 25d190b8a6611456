"""Cases and stand-ins for the checks before an upgrade or a rollback."""

from __future__ import annotations

from contextlib import asynccontextmanager
from pathlib import Path

import yaml

from installer.commands.upgradecheck import Checks
from tests.support.clusters import add_k3s_objects, bootstrapped

CASES = yaml.safe_load(Path(__file__).with_name("upgrade_cases.yaml").read_text())
UNAFFECTED = CASES.pop("unaffected")
FINDINGS = {name: [name] for name in CASES} | {"compose": ["compose", "compose-volumes"]}  # the checks of each case


def checks(*ignored, old_settings=None):
    @asynccontextmanager
    async def connect():
        client = await bootstrapped(old_settings)
        await add_k3s_objects(client)
        yield client

    return Checks(connect, ignored, [])
