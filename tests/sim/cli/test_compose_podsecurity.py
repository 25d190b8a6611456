"""`up` in a namespace that enforces Pod Security."""

import pytest

from steersman_common.wellknown import POD_SECURITY_ENFORCE
from tests.sim.cli.releases import Releases, plain
from tests.sim.undo.world import simulated


@pytest.mark.sample(1)
@pytest.mark.parametrize(
    ("keys", "reason"), [({"devices": [{"source": "/dev/sdb"}]}, "host devices"), ({"privileged": True}, "privileged")]
)
@simulated
async def test_a_container_is_not_replaced_with_one_that_would_be_refused(world, keys, reason):
    releases = Releases(world, local=True)
    await releases.up(web=plain(1))
    before = await releases.running()
    await world.client().patch("namespaces", "p", {"metadata": {"labels": {POD_SECURITY_ENFORCE: "baseline"}}})
    message = await releases.refused(web=plain(2, **keys))
    assert f'service web violates PodSecurity "baseline:latest": {reason}' in message
    assert await releases.running() == before
