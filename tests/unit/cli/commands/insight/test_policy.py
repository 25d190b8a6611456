"""The test that `steer policy apply` runs on existing objects."""

import pytest

from steersman_cli.commands.insight import policy
from tests.unit.control.sessions.plane import running_plane


@pytest.mark.parametrize(("existing", "warns"), [(2, False), (3, True)])
async def test_untested_objects_are_reported(monkeypatch, capsys, existing, warns):
    monkeypatch.setattr(policy, "MAX_OBJECTS_TESTED", 2)
    document = {"metadata": {"name": "p"}, "spec": {"functions": [{"role": "validate", "resources": ["secrets"]}]}}
    async with running_plane() as plane:
        for number in range(existing):
            await plane.create("Secret", f"secret-{number}")
        await policy.count_rejections(plane, document)
    assert ("only the first 2 secrets" in capsys.readouterr().err) == warns
