"""What `steer volume` and `steer why` tell users about the trash, against a real member."""

import pytest


async def test_the_period_accepts_days(steer):
    assert "for 36h30m," in await steer("volume trash --period 1d12h30m")
    assert "must be a duration" in await steer("volume trash --period 3days")
    assert "for 72h," in await steer("volume trash --period 3d")


async def test_the_period_needs_an_administrator(steer):
    for flags in ("", "--period 1h"):
        assert "ask an administrator" in await steer(f"--as alice volume trash {flags}")


async def test_the_list_warns_that_it_ignores_the_namespace(steer):
    assert "all namespaces" in await steer("volume list -n default")
    assert "all namespaces" not in await steer("volume list")


@pytest.mark.parametrize(("volume", "advice"), [("erased", "steer backup restore --claim"), ("", "create a pod")])
async def test_why_does_not_blame_a_class_that_the_user_cannot_see(steer, rest, place, volume, advice):
    await steer("create rolebinding alice --clusterrole edit --user alice")
    spec = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
    spec |= {"volumeName": volume, "storageClassName": "local"}
    await rest.made(f"{place}/persistentvolumeclaims", {"metadata": {"name": "notes"}, "spec": spec})
    answer = " ".join((await steer("--as alice why pvc/notes")).split())
    assert "with a provisioner" not in answer
    assert advice in answer
