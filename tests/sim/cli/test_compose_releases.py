"""Good and bad releases of a Compose project, on simulated pods. The registry has only its tags."""

import asyncio
import hashlib
import random

import pytest

from control.images import history
from control.images.names import ImageNames, NamedImage
from control.simulation.pods.host import Behavior
from steersman.clock import rfc3339
from steersman_cli.commands.workloads.rollout_history import Rollback
from steersman_cli.compose import _pinning, _publication
from steersman_cli.compose._removal import FILES, Remover
from steersman_cli.compose.convert import convert
from steersman_cli.compose.project import Project
from steersman_cli.compose.running import ProjectRunner, StartError, UpOptions
from steersman_common.wellknown import RESTARTED_AT
from steersman_storage.updates import update_object
from tests.sim.undo.world import simulated

ROLLBACK = {"update_config": {"failure_action": "rollback"}}
FAULTS = ("crash", "unhealthy")
BEHAVIORS = {
    "crash": Behavior(run_s=0, exit_code=3),
    "late-crash": Behavior(run_s=20, exit_code=7),
    "unhealthy": Behavior(ready=False),
    "migrated": Behavior(run_s=1),
    "migration": Behavior(run_s=1, exit_code=1),
}
HOST = "shop.example.com"


def digest(version):
    return f"sha256:{hashlib.sha256(str(version).encode()).hexdigest()}"


@pytest.fixture(autouse=True)
def no_invented_digests(monkeypatch):
    monkeypatch.setattr("control.simulation.pods.container._image_names", lambda image: (image, ""))


def behavior(pod, _container, _run):
    return BEHAVIORS.get(pod.metadata.annotations.get("behavior"), Behavior())


async def last_words(pod, **_options):
    yield f"log of a {pod.metadata.annotations['behavior']}"


class Shop:
    """A web service with a config and a migration. A release's number is in its image and in its config."""

    def __init__(self, world, deploy=ROLLBACK):
        self.world = world
        self.client = world.client()
        self.deploy = deploy
        self.said = []
        self.client.logs = last_words
        world.cluster.nodes.host.behavior = behavior
        self.remover = Remover(self.client, "p", "p", self.said.append)

    def project(self, version, fault="", **keys):
        common = {"image": "shop", "build": {"context": "."}, "networks": {"default": None}}
        web = common | {"labels": {"behavior": "" if fault == "migration" else fault}} | keys
        web |= {
            "restart": "always",
            "healthcheck": {"test": ["CMD", "true"]},
            "configs": [{"source": "settings"}],
            "deploy": self.deploy,
            "depends_on": {"migrate": {"condition": "service_completed_successfully"}},
        }
        migrate = common | {"labels": {"behavior": fault if fault == "migration" else "migrated"}}
        configs = {"settings": {"content": str(version)}}
        return Project("p", {"name": "p", "services": {"migrate": migrate, "web": web}, "configs": configs}, ())

    async def tag(self, version):
        names = ImageNames(self.world.cluster.store)
        image = NamedImage(
            "docker.io/library/shop", "latest", digest(version), pushed=rfc3339(self.world.cluster.clock.now())
        )
        previous = names.get(image.name, image.tag)
        await names.put(history.succeeding(previous, image, lambda _: True) if previous else image)

    async def up(self, version, fault="", *, as_before=False, restart=False, **keys):
        """`as_before` starts it as version 0.8.0 did. `restart` is for `compose restart`."""
        await self.tag(version)
        project = self.project(version, fault, **keys)
        publish = not as_before and await _publication.is_confirmed(self.remover)
        built = dict.fromkeys(project.services, digest(version))
        conversion = convert(
            project, local=False, built=built, publish=publish, image_volumes={"web": [], "migrate": []}
        )
        if not as_before:
            existing = await self.remover.services()
            stored = [document for kind in FILES for document in await self.client.list(kind, "p")]
            conversion = _pinning.with_digests(conversion, _pinning.built_images(project), existing)
            released, restarted = ((), ["web"]) if restart else (project.services, ())
            conversion, warnings = _pinning.with_files(
                conversion, stored, existing, released=released, restarted=restarted
            )
            self.said += warnings
        options = UpOptions(no_recreate=restart, no_deps=restart)
        await ProjectRunner(self.client, "p", "p", self.said.append).up(
            conversion, project, ["web"] * restart, 20, options
        )

    async def pods(self):
        await self.world.settle()
        return (await self.client.list("pods", "p", labels="compose.steersman.io/service=web")).items

    async def release(self):
        """Return the image and the config that a new container of web would get."""
        (pod,) = await self.pods()
        config = await self.client.get("configmaps", pod["spec"]["volumes"][0]["configMap"]["name"], "p")
        tag = ImageNames(self.world.cluster.store).get("docker.io/library/shop", "latest")
        return pod["spec"]["containers"][0]["image"].partition("@")[2] or tag.digest, config["data"]["content"]

    async def undo(self):
        await update_object(self.client, "deployments", "web", "p", Rollback(self.client, 0).change)

    async def restart(self):
        await asyncio.sleep(2)
        annotations = {RESTARTED_AT: rfc3339(self.world.cluster.clock.now())}
        await self.client.patch(
            "deployments", "web", {"spec": {"template": {"metadata": {"annotations": annotations}}}}, "p"
        )

    async def interrupt(self, version, fault):
        """Stop `up` as soon as it has updated web."""
        self.said.clear()
        task = asyncio.create_task(self.up(version, fault))
        while "service/web started" not in self.said:
            await asyncio.sleep(0.01)
        task.cancel()
        await asyncio.gather(task, return_exceptions=True)
        await self.world.settle()


def release(version):
    return digest(version), str(version)


@pytest.mark.parametrize("seed", range(2))
@simulated
async def test_only_accepted_releases_run_after_an_up_has_ended(world, seed):
    shop, chance = Shop(world), random.Random(seed)
    await shop.up(0)
    accepted = 0
    for version in range(1, 7):
        fault = chance.choice(["", "migration", *FAULTS])
        if fault in FAULTS and chance.random() < 0.5:
            await shop.interrupt(chance.choice([version, -version]), fault)
        if fault:
            with pytest.raises(StartError):
                await shop.up(version, fault)
        else:
            await shop.up(accepted := version)
        assert await shop.release() == release(accepted), (version, fault, shop.said)


@pytest.mark.parametrize("as_before", [False, True])
@simulated
async def test_a_crash_brings_back_the_previous_release_and_prints_the_log(world, as_before):
    shop = Shop(world)
    await shop.up(1, as_before=as_before)
    with pytest.raises(StartError) as failure:
        await shop.up(2, "crash")
    assert await shop.release() == release(1)
    assert "  log of a crash" in shop.said
    assert "migrate has done is not undone" in str(failure.value)
    assert shop.said.count("service/migrate started") == 2


@simulated
async def test_a_container_that_exits_within_the_monitor_period_has_failed(world):
    shop = Shop(world, {"update_config": {"failure_action": "rollback", "monitor": "30s"}})
    await shop.up(1)
    with pytest.raises(StartError, match="exited with code 7"):
        await shop.up(2, "late-crash")
    assert await shop.release() == release(1)


@simulated
async def test_an_undo_skips_a_release_that_was_rolled_back(world):
    shop = Shop(world)
    await shop.up(1)
    await shop.up(2)
    with pytest.raises(StartError):
        await shop.up(3, "crash")
    await shop.undo()
    assert await shop.release() == release(1)


@pytest.mark.parametrize("as_before", [False, True])
@simulated
async def test_without_the_key_the_failed_release_stays_and_an_undo_goes_back(world, as_before):
    shop = Shop(world, {})
    await shop.up(1, as_before=as_before)
    with pytest.raises(StartError, match="steer rollout undo deployment/web -n p"):
        await shop.up(2, "crash")
    assert await shop.release() == release(2)
    await shop.undo()
    assert await shop.release() == release(1)


@pytest.mark.parametrize("as_before", [False, True])
@simulated
async def test_an_unchanged_up_replaces_no_pod(world, as_before):
    shop = Shop(world)
    await shop.up(1, as_before=as_before)
    await shop.up(2, as_before=as_before)
    (before,) = await shop.pods()
    await shop.up(2)
    assert [pod["metadata"]["uid"] for pod in await shop.pods()] == [before["metadata"]["uid"]]


@simulated
async def test_a_rollout_restart_starts_the_image_of_the_tag(world):
    shop = Shop(world)
    await shop.up(1)
    await shop.tag(2)
    await shop.restart()
    assert await shop.release() == (digest(2), "1")
    await shop.undo()
    assert await shop.release() == release(1)
    await shop.restart()
    await shop.up(1)
    assert await shop.release() == release(1)


@simulated
async def test_compose_restart_reads_an_edited_config_but_not_a_refused_one(world):
    shop = Shop(world)
    await shop.up(1)
    with pytest.raises(StartError):
        await shop.up(2, "migration")
    await shop.up(2, restart=True)
    assert await shop.release() == release(1)
    assert any("keeps its earlier settings" in line for line in shop.said)
    await shop.up(3, restart=True)
    assert await shop.release() == (digest(1), "3")


@simulated
async def test_the_configs_of_refused_releases_are_deleted_by_the_next_good_one(world):
    shop = Shop(world)
    await shop.up(1)
    await shop.up(2)
    with pytest.raises(StartError):
        await shop.up(3, "migration")
    await shop.up(4)
    assert sorted(config["data"]["content"] for config in await shop.remover.objects("configmaps")) == ["1", "2", "4"]


@pytest.mark.parametrize("write", ["create", "apply"])
@simulated
async def test_up_and_down_keep_objects_that_only_have_the_label(world, write):
    shop = Shop(world)
    await shop.up(1)
    web = await shop.client.get("deployments", "web", "p")
    metadata, selector = {"name": "mine", "labels": web["metadata"]["labels"]}, web["spec"]["selector"]
    mine = [
        {"apiVersion": "v1", "kind": "Service", "spec": {"selector": selector["matchLabels"], "ports": [{"port": 80}]}},
        {"apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy", "spec": {"podSelector": selector}},
        {"apiVersion": "v1", "kind": "Secret", "stringData": {"password": "x"}},
        {"apiVersion": "apps/v1", "kind": "Deployment", "spec": web["spec"] | {"replicas": 0}},
    ]
    for document in mine:
        await getattr(shop.client, write)(document | {"metadata": metadata}, namespace="p")
    await shop.up(2)
    await ProjectRunner(shop.client, "p", "p", print).down(volumes=True)
    await world.settle()
    for document in mine:
        assert [each["metadata"]["name"] for each in await shop.remover.labelled(document["kind"])] == ["mine"]


@simulated
async def test_a_host_is_public_while_the_accepted_release_lists_it(world):
    shop, listed = Shop(world), {"x-ports": [f"{HOST}:8000/https"]}
    await shop.up(1, **listed)
    await shop.up(1, **listed)
    assert sum("is now public" in line for line in shop.said) == 1
    with pytest.raises(StartError):
        await shop.up(2, "crash", **{"x-ports": ["other.example.com:8000"]})
    assert await _publication.urls(shop.remover) == [("web", f"https://{HOST}")]
    await shop.up(3)
    assert await _publication.urls(shop.remover) == []
    assert [each["metadata"]["name"] for each in await shop.client.list("services", "p")] == ["migrate", "web"]


@simulated
async def test_a_project_of_an_earlier_version_stays_unpublished(world):
    shop, listed = Shop(world), {"x-ports": [f"{HOST}:8000/https"]}
    await shop.up(1, as_before=True, **listed)
    await shop.up(2, **listed)
    await shop.up(3, **listed)
    assert await _publication.urls(shop.remover) == []
