"""Releases of a Compose project with any services, on simulated pods. A service's version also names its behavior."""

import asyncio

import pytest

from steersman.clock import SystemEntropy
from steersman_cli.commands.workloads.rollout_history import Rollback
from steersman_cli.compose.conversion._claims import SERVICE
from steersman_cli.compose.conversion.convert import convert
from steersman_cli.compose.loading.project import Project
from steersman_cli.compose.releases import _pinning
from steersman_cli.compose.releases._removal import Remover
from steersman_cli.compose.releases._waiting import StartError
from steersman_cli.compose.releases.running import ProjectRunner, UpOptions
from steersman_common.pods import composereleases
from steersman_control.simulation.pods.host import Behavior
from steersman_storage.updates import update_object
from tests.sim.cli.shop import start_unrecorded

WAIT = UpOptions()
HOST = {"x-ports": ["shop.example.com:8000"]}
AFTER_MIGRATION = {"depends_on": {"migrate": {"condition": "service_completed_successfully"}}}


def behavior(pod, _container, run):
    return {
        "crash": Behavior(run_s=0, exit_code=3),
        "late-crash": Behavior(run_s=8, exit_code=7),
        "one-crash": Behavior() if run else Behavior(run_s=60, exit_code=7),
        "slow-to-stop": Behavior(ready=False, stop_s=8),
        "unhealthy": Behavior(ready=False),
        "migrates": Behavior(run_s=1),
        "migrates-slowly": Behavior(run_s=15),
    }.get(pod.metadata.annotations.get("version"), Behavior())


async def last_words(pod, **_options):
    yield f"log of {pod.name}"


def plain(version, **keys):
    return {
        "image": "shop",
        "labels": {"version": str(version)},
        "restart": "always",
        "networks": {"default": None},
        "healthcheck": {"test": ["CMD", "true"]},
        **keys,
    }


def service(version, order="stop-first", deploy=None, **keys):
    """A service with `failure_action: rollback`."""
    update_config = {"failure_action": "rollback", "order": order}
    return plain(version, deploy={"update_config": update_config, **(deploy or {})}, **keys)


def migration(version="migrates", **keys):
    return plain(version, restart="no", **keys)


class Releases:
    def __init__(self, world, *, local=False):
        self.local = local
        self.world = world
        self.client = world.client()
        self.client.logs = last_words
        self.said = []
        self.secrets = {}
        self.remover = Remover(self.client, "p", "p", self.said.append)
        self.runner = ProjectRunner(self.client, "p", "p", self.said.append)
        world.cluster.nodes.host.behavior = behavior

    def converted(self, services, inactive=None):
        project = Project("p", {"name": "p", "services": services, "secrets": self.secrets}, (), inactive or {})
        return project, convert(project, local=self.local, publish=True, image_volumes={name: [] for name in services})

    async def up(self, options=WAIT, inactive=None, named=(), **services):
        project, conversion = self.converted(services, inactive)
        salt = _pinning.salt_of(await self.remover.labelled("secrets"), SystemEntropy())
        await self.runner.up(_pinning.pinned(conversion, salt), project, named, 20, options)

    async def up_as_before(self, **services):
        await start_unrecorded(self.world, self.converted(services)[1])

    async def refused(self, options=WAIT, **services):
        with pytest.raises(StartError) as failure:
            await self.up(options, **services)
        return str(failure.value)

    async def interrupted(self, at="is watched", **services):
        self.said.clear()
        task = asyncio.create_task(self.up(**services))
        while not any(at in line for line in self.said):
            assert not task.done(), task.exception()
            await asyncio.sleep(0.05)
        task.cancel()
        await asyncio.gather(task, return_exceptions=True)

    async def roll_back(self, number=None, **options):
        return "\n".join(await self.runner.roll_back(number, 20, **options))

    async def undo(self):
        await update_object(self.client, "deployments", "web", "p", Rollback(self.client, 0).change)
        await asyncio.sleep(5)

    async def pods(self):
        await self.world.settle()
        return (await self.client.list("pods", "p")).items

    async def versions(self):
        return sorted(pod["metadata"]["annotations"]["version"] for pod in await self.pods())

    async def running(self):
        """Return the version of each long-running service, which must have one container."""
        pods = [pod["metadata"] for pod in await self.pods() if pod["spec"]["restartPolicy"] == "Always"]
        versions = {pod["labels"][SERVICE]: pod["annotations"]["version"] for pod in pods}
        assert len(versions) == len(pods)
        return versions

    async def states(self):
        summaries = composereleases.summaries(await self.client.list("configmaps", "p"))
        return {release.number: release.state for release in summaries}

    async def backends(self):
        """Return the Service and the port of each host, if that Service has the port."""
        services = {each["metadata"]["name"]: each["spec"] for each in await self.client.list("services", "p")}
        backends = []
        for ingress in await self.client.list("ingresses", "p"):
            backend = ingress["spec"]["rules"][0]["http"]["paths"][0]["backend"]["service"]
            assert [port["port"] for port in services[backend["name"]]["ports"]] == [backend["port"]["number"]]
            backends.append((backend["name"], backend["port"]["number"]))
        return backends
