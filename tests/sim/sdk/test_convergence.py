"""The promise of `steersman.controller`, over generated sequences of edits, deletions, rejected writes and restarts.

The owned objects reach what the controller asked for, or the owner's status and an Event say why not. Then nothing is
written any more. The fields of others are kept. The expected objects come from the API, as dry runs of a creation.
"""

import copy
import random
from collections.abc import Iterator
from contextlib import suppress
from datetime import datetime
from typing import Any

import pytest

from steersman import ApiError
from steersman._mergepatch import create_merge_patch
from steersman.controller import Context, controller
from steersman.models import ConfigMap, Deployment, Model, NetworkPolicy, Resource, Service, field
from tests.sim.sdk.widgets import Replica, WidgetCluster, config_map, simulated
from tests.support import depth

SEEDS = depth.seeds(50)
STEPS = 15
BAD_PORT = 80800
POD = "/spec/template/spec"
WEB = f"{POD}/containers/0"


class Site(Resource, api_version="example.com/v1"):
    class Spec(Model):
        port: int = 80
        rotate_at: datetime = field()

    class Status(Model):
        port: int = field()
        rotated_at: datetime = field()
        rotations: int = field()

    spec: Spec = field()
    status: Status = field()


def specs(port: int) -> dict[Any, Any]:
    labels = {"app": "web"}
    container = {
        "name": "web",
        "image": "web",
        "args": ["serve"],
        "command": [],
        "stdin": False,
        "env": [{"name": "PORT", "value": str(port)}, {"name": "EMPTY", "value": ""}],
        "ports": [{"name": "http", "containerPort": 8080}],
        "readinessProbe": {"httpGet": {"port": 8080}},
        "volumeMounts": [{"name": "data", "mountPath": "/data"}],
    }
    pod = {"containers": [container], "nodeSelector": {"disk": "ssd"}, "volumes": [{"name": "data", "emptyDir": {}}]}
    return {
        Deployment: {
            "paused": True,
            "selector": {"matchLabels": labels},
            "strategy": {"type": "Recreate" if port % 2 else "RollingUpdate"},
            "template": {"metadata": {"labels": labels}, "spec": pod},
        },
        NetworkPolicy: {"podSelector": {"matchLabels": labels}, "ingress": [{"ports": [{"port": 8080}]}]},
        Service: {"type": "ClusterIP", "selector": labels, "ports": [{"name": "http", "port": port, "targetPort": 80}]},
    }


@controller("sites", Site, owns=[Deployment, NetworkPolicy, Service, ConfigMap], resync=20)
def sites(site: Site, context: Context) -> None:
    for kind, spec in specs(site.spec.port).items():
        context.apply(kind.from_dict({"metadata": {"name": "web"}, "spec": spec}))
    if site.status.rotated_at != site.spec.rotate_at:
        site.status.rotated_at = site.spec.rotate_at
        site.status.rotations += 1
        context.apply(config_map("password", value=str(site.status.rotations)))
    site.status.port = site.spec.port


def put(path: str, value: Any, op: str = "add") -> dict[str, Any]:
    return {"op": op, "path": path, "value": value}


def mutations(value: Any, path: str) -> Iterator[dict[str, Any]]:
    """Yield JSON patch operations that remove or change each part of a value."""
    if isinstance(value, dict | list):
        for key, child in value.items() if isinstance(value, dict) else enumerate(value):
            yield {"op": "remove", "path": f"{path}/{key}"}
            yield from mutations(child, f"{path}/{key}")
    elif not isinstance(value, bool):
        yield put(path, value + ("x" if isinstance(value, str) else 7), "replace")


EDITS = [
    *((kind, edit) for kind, spec in specs(80).items() for edit in mutations(spec, "/spec")),
    (Service, put("/spec/selector/debug", "yes")),
    (Service, put("/spec/ports/0/protocol", "UDP")),
    (Service, put("/spec/ports/0", {"name": "http", "port": 1, "targetPort": 2}, "replace")),
    (Service, put("/spec/type", "LoadBalancer")),
    (Service, put("/metadata/labels", {})),
    (Service, put("/metadata/annotations", {})),
    (NetworkPolicy, put("/spec/podSelector/matchLabels/debug", "yes")),
    (NetworkPolicy, put("/spec/ingress/0/ports/0/endPort", 9000)),
    (Deployment, put("/spec/strategy", {"type": "RollingUpdate"})),
    (Deployment, put(f"{POD}/nodeSelector/debug", "yes")),
    (Deployment, put(f"{POD}/volumes/0", {"name": "data", "secret": {"secretName": "s"}}, "replace")),
    (Deployment, put(f"{WEB}/env/1/valueFrom", {"fieldRef": {"fieldPath": "metadata.name"}})),
    (Deployment, put(f"{WEB}/command", ["sleep"])),
    (Deployment, put(f"{WEB}/stdin", True)),
    (Deployment, put(f"{WEB}/args/-", "--debug")),
    (Deployment, put(f"{WEB}/readinessProbe", {"tcpSocket": {"port": 1}})),
    (
        Deployment,
        put(f"{WEB}/env/0", {"name": "PORT", "valueFrom": {"fieldRef": {"fieldPath": "metadata.name"}}}, "replace"),
    ),
]
# If such a key is edited while the desired object changes too, the item counts as somebody else's.
KEYS = {f"{WEB}/env/1/name", f"{WEB}/name", f"{WEB}/env/0/name", f"{WEB}/volumeMounts/0/mountPath"}
# What others legitimately manage.
SIDECAR = {"name": "proxy", "image": "proxy"}
METRICS = {"name": "metrics", "port": 9090}


class Scenario:
    def __init__(self, world: WidgetCluster, replica: Replica) -> None:
        self.world, self.replica, self.client = world, replica, world.client.acting_as("somebody")
        self.port, self.rotations = 80, 0
        self.shared: set[Any] = set()  # the kinds whose objects have fields of others
        self.history: list[Any] = []

    @classmethod
    async def start(cls, world: WidgetCluster) -> "Scenario":
        await world.apply(Site.crd())
        await world.pause(1)
        scenario = cls(world, await world.run(sites))
        await world.client.create(Site.from_dict({"metadata": {"name": "web"}, "spec": {}}))
        await world.pause(1)
        return scenario

    async def share(self) -> None:
        other = self.world.client.acting_as("other")
        if Deployment not in self.shared:
            await other.scale(Deployment, "web", 0)
            await other.patch(Deployment, "web", [put(f"{POD}/containers/-", SIDECAR)], format="json")
        if Service not in self.shared:
            await other.patch(Service, "web", [put("/spec/ports/-", METRICS)], format="json")
        self.shared = {Deployment, Service}

    async def edit(self, kind: Any, operation: dict[str, Any]) -> None:
        self.history.append((kind.KIND, operation))
        with suppress(ApiError):  # not every generated edit is valid
            await self.client.patch(kind, "web", [operation], format="json")

    async def delete(self, kind: Any) -> None:
        self.history.append(("delete", kind.KIND))
        await self.client.delete(kind, "web")
        self.shared.discard(kind)

    async def change(self, **spec: Any) -> None:
        self.history.append(spec)
        self.port = (await self.client.patch(Site, "web", {"spec": spec})).spec.port
        self.rotations += "rotateAt" in spec

    async def restart(self) -> None:
        self.history.append("restart")
        self.replica.task.cancel()
        self.replica = Replica(self.world, sites)
        await self.world.pause(18)

    async def check(self) -> None:
        await self.world.pause(1)
        status = (await self.client.get(Site, "web")).status.to_dict()
        self.world.take_errors()
        if self.port == BAD_PORT:
            assert str(BAD_PORT) in str(status.get("conditions")), self.history
            assert str(BAD_PORT) in str(await self.world.events("ReconcileFailed")), self.history
            return
        assert not status.get("conditions"), self.history
        assert (status["port"], status.get("rotations", 0)) == (self.port, self.rotations), self.history
        wanted = copy.deepcopy(specs(self.port))
        if Deployment in self.shared:
            wanted[Deployment]["replicas"] = 0
            wanted[Deployment]["template"]["spec"]["containers"].append(SIDECAR)
        if Service in self.shared:
            wanted[Service]["ports"].append(METRICS)
        for kind, spec in wanted.items():
            fresh = await self.client.create(kind.from_dict({"metadata": {"name": "new"}, "spec": spec}), dry_run=True)
            difference = create_merge_patch(comparable(fresh), comparable(await self.client.get(kind, "web")))
            assert not difference, f"{self.history[-5:]} left {difference}"
        await self.put_own_items_first()

    async def put_own_items_first(self) -> None:
        """Keep the edits aimed at the controller's list items."""
        for kind, path, name in (Deployment, f"{POD}/containers", "proxy"), (Service, "/spec/ports", "metrics"):
            move = [put(f"{path}/0/name", name, "test"), {"op": "move", "from": f"{path}/0", "path": f"{path}/-"}]
            with suppress(ApiError):
                await self.client.patch(kind, "web", move, format="json")

    async def check_quiet(self) -> None:
        before = self.world.state()
        await self.world.pause(25)
        self.world.take_errors()
        written = [key for key, value in self.world.state().items() if value != before.get(key)]
        assert not [key for key in written if "/leases/" not in key], self.history


def comparable(obj: Any) -> Any:
    items = obj.spec.template.spec.containers if obj.KIND == "Deployment" else getattr(obj.spec, "ports", [])
    items.sort(key=lambda item: item.name)
    return {key: value for key, value in obj.spec.to_dict().items() if not key.startswith("clusterIP")}


@pytest.mark.release
@simulated
async def test_every_single_edit_is_reverted(world: WidgetCluster) -> None:
    scenario = await Scenario.start(world)
    await scenario.share()
    for kind, operation in EDITS:
        scenario.history.clear()
        await scenario.edit(kind, operation)
        await scenario.check()
    await scenario.check_quiet()


@pytest.mark.sample(1)
@pytest.mark.parametrize("seed", SEEDS)
def test_a_sequence_of_faults_converges(seed: int) -> None:
    rng = random.Random(seed)

    @simulated
    async def run(world: WidgetCluster) -> None:
        scenario = await Scenario.start(world)
        for step in range(STEPS):
            if rng.random() < 0.3:
                await scenario.share()
            if is_down := rng.random() < 0.2:
                scenario.replica.task.cancel()
            edits = EDITS
            if rng.random() < 0.3:
                await scenario.change(port=rng.choice([80, 81, 82, BAD_PORT, BAD_PORT]))
                edits = [edit for edit in EDITS if edit[1]["path"] not in KEYS]
            if rng.random() < 0.2:
                fraction, zone = rng.choice(["", ".5", ".123456789"]), rng.choice(["Z", "+02:00"])
                await scenario.change(rotateAt=f"2026-01-01T00:{step:02}:00{fraction}{zone}")
            for kind in rng.sample(list(specs(80)), rng.randint(1, 3)):
                if rng.random() < 0.15:
                    await scenario.delete(kind)
                else:
                    await scenario.edit(*rng.choice([edit for edit in edits if edit[0] is kind]))
            if is_down:
                await scenario.restart()
            await scenario.check()
            if scenario.port == BAD_PORT:
                await scenario.check_quiet()
                await scenario.change(port=80)
                await scenario.check()
        await scenario.check_quiet()

    run()
