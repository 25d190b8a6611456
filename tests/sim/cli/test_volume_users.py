"""One refusal says how to stop all the pods that use some volumes."""

from types import SimpleNamespace

import pytest

from steersman_common.volumes.listing import Volume
from steersman_storage.volumes import usage
from tests.e2e.advice import advised
from tests.sim.cli.derived import VOLUME, DerivedReleases
from tests.sim.cli.releases import plain
from tests.sim.undo.world import simulated

ANONYMOUS = {"volumes": [{"type": "volume", "target": "/cache"}]}


@simulated
async def test_one_refusal_has_the_advice_for_all_pods(world, monkeypatch):
    releases = DerivedReleases(world)
    await releases.up(**{name: plain(1, **VOLUME) for name in "abcd"}, e=plain(1, **ANONYMOUS), other=plain(1))
    stopped = [pod["metadata"]["name"] for pod in await releases.pods() if pod["metadata"]["name"][0] in "abe"]
    # A simulated node cannot stop a container in place.
    monkeypatch.setattr(usage, "stopping", SimpleNamespace(is_stopped=lambda pod: pod.name in stopped))
    claims = await releases.client.list("persistentvolumeclaims", "p")
    volumes = [Volume("pv", "Bound", "node-1", "/v", claim=f"p/{claim['metadata']['name']}") for claim in claims]

    with pytest.raises(usage.VolumeError) as refusal:
        await usage.check_unused(releases.client, *volumes)
    assert advised(str(refusal.value), "volumes.usage: steer delete pod {}") == ["delete", "pod", *stopped, "-n", "p"]
    for name in "cd":
        assert f"`steer scale deployment/{name} --replicas 0 -n p`" in str(refusal.value)
