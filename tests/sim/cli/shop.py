"""A Compose project and its releases, on simulated pods. The registry has only its tags."""

import asyncio
import copy
import hashlib

import pytest

from steersman.clock import SystemEntropy, rfc3339
from steersman_cli.commands.workloads.rollout_history import Rollback
from steersman_cli.compose.conversion.convert import convert
from steersman_cli.compose.loading.project import Project
from steersman_cli.compose.releases import _namespace, _pinning, _publication
from steersman_cli.compose.releases._removal import Remover
from steersman_cli.compose.releases.running import ProjectRunner, UpOptions
from steersman_common.network.virtualaddresses import ADDRESS_OF
from steersman_common.pods import composereleases
from steersman_common.wellknown import RESTARTED_AT
from steersman_control.images import history
from steersman_control.images.names import ImageNames, NamedImage
from steersman_control.simulation.pods.host import Behavior
from steersman_storage.updates import update_object

ROLLBACK = {"update_config": {"failure_action": "rollback"}}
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
    monkeypatch.setattr("steersman_control.simulation.pods.container._image_names", lambda image: (image, ""))


def behavior(pod, _container, _run):
    return BEHAVIORS.get(pod.metadata.annotations.get("behavior"), Behavior())


async def last_words(pod, **_options):
    yield f"log of a {pod.metadata.annotations['behavior']}"


async def start_unrecorded(world, conversion):
    """Apply a project as 0.8.0 did: with plain names and variables, and without virtual addresses or a record."""
    client = world.client()
    await _namespace.ensure(client, "p", "p")
    for document in copy.deepcopy(conversion.documents):
        if "template" in document.get("spec", ()):
            document["spec"].pop("minReadySeconds", None)
            document["spec"]["template"]["spec"]["containers"][0].pop("ports", None)
        if document["kind"] == "Service" and document["metadata"]["name"].endswith("-x-ports"):
            for port in document["spec"]["ports"]:
                del port["targetPort"]
        if ADDRESS_OF not in document["metadata"].get("annotations", {}):
            await client.apply([document], check=True)
    await asyncio.sleep(5)
    await world.settle()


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
        self.runner = ProjectRunner(self.client, "p", "p", self.said.append)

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

    async def up(self, version, fault="", *, as_before=False, restart=False, timeout_s=20, **keys):
        """`as_before` starts it as version 0.8.0 did. `restart` is for `compose restart`."""
        await self.tag(version)
        project = self.project(version, fault, **keys)
        publish = not as_before and await _publication.is_confirmed(self.remover, await self.remover.services())
        built = dict.fromkeys(project.services, digest(version))
        conversion = convert(
            project, local=False, built=built, publish=publish, image_volumes={"web": [], "migrate": []}
        )
        if as_before:
            await start_unrecorded(self.world, conversion)
            return
        salt = _pinning.salt_of(await self.remover.labelled("secrets"), SystemEntropy())
        options = UpOptions(no_recreate=restart, no_deps=restart)
        await self.runner.up(_pinning.pinned(conversion, salt), project, ["web"] * restart, timeout_s, options)

    async def states(self):
        """Return the stored state of each release, by number."""
        releases = composereleases.summaries(await self.client.list("configmaps", "p"))
        return {release.number: release.state for release in releases}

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
