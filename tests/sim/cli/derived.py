"""Releases of projects with steps and jobs, on simulated pods."""

from steersman_cli.compose.conversion._claims import SERVICE
from steersman_cli.compose.conversion.convert import convert
from steersman_cli.compose.loading import _derived
from steersman_cli.compose.loading.project import Project
from tests.sim.cli.releases import Releases, behavior
from tests.sim.controllers.volumes import storage_class

VOLUME = {"volumes": [{"type": "volume", "source": "data", "target": "/data"}]}


def step(version="migrates", **keys):
    return {"labels": {"version": version}, "networks": {"default": None}, **keys}


class DerivedReleases(Releases):
    """A service with `triggers` is a job. `starts` has the service of each pod that has run, in order."""

    def __init__(self, world):
        super().__init__(world)
        self._started = {}
        world.cluster.nodes.host.behavior = self._behavior

    def _behavior(self, pod, container, run):
        self._started.setdefault(pod.uid, pod.metadata.labels[SERVICE])
        return behavior(pod, container, run)

    @property
    def starts(self):
        return list(self._started.values())

    async def up(self, *arguments, **services):
        if not await self.client.list("storageclasses"):
            default = {"name": "local", "annotations": {"storageclass.kubernetes.io/is-default-class": "true"}}
            await self.client.create(storage_class() | {"metadata": default})
        await super().up(*arguments, **services)

    def converted(self, services, inactive=None):
        document = {
            "name": "p",
            "services": {name: each for name, each in services.items() if "triggers" not in each},
            "jobs": {name: each for name, each in services.items() if "triggers" in each},
            "volumes": {"data": {}},
        }
        document, inactive = _derived.expanded(
            document, inactive or {}, (), lambda added: document | {"services": added}
        )
        project = Project("p", document, (), inactive)
        return project, convert(project, local=False, image_volumes={name: [] for name in project.services})

    async def live(self):
        """Return the versions of the containers that run."""
        await self.world.settle()
        containers = [each for service in (await self.remover.services()).values() for each in service.containers]
        return sorted(each.pod.metadata.annotations["version"] for each in containers if each.state == "running")
