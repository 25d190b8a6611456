"""A custom resource, and a small simulated cluster in which controllers' requests can fail."""

import asyncio
import functools
from collections.abc import Callable
from typing import Any

from steersman import AsyncClient
from steersman.clock import ManualClock
from steersman.controller import Controller, manifests
from steersman.controller._process import serve
from steersman.models import ConfigMap, Model, ObjectMeta, Resource, field
from steersman_control.api.local import LocalTransport
from steersman_control.ca import identity
from steersman_control.simulation.cluster import SimulatedCluster
from steersman_control.simulation.loop import SimulatedLoop


class WidgetSpec(Model):
    size: int = 1


class WidgetStatus(Model):
    note: str = field()


class Widget(Resource, api_version="example.com/v1"):
    spec: WidgetSpec = field()
    status: WidgetStatus = field()


def widget(name: str = "w", size: int = 1, **metadata: Any) -> Widget:
    return Widget(metadata=ObjectMeta(name=name, **metadata), spec=WidgetSpec(size=size))


def config_map(name: str, **data: str) -> ConfigMap:
    return ConfigMap(metadata=ObjectMeta(name=name), data=data)


def namespace(name: str) -> dict[str, Any]:
    return {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name}}


class Replica(LocalTransport):
    """A controller's process. `intercept(method, send)` sees each request, and watch events arrive `lag_s` late."""

    def __init__(self, world: "WidgetCluster", controller: Controller[Any]) -> None:
        super().__init__(world.handlers, identity.service_account("default", controller._settings.object_name))
        self.intercept: Callable[[str, Any], Any] = lambda _, send: send()
        self.lag_s = 0.0
        self.stop = asyncio.Event()
        serving = serve(controller, AsyncClient(self), world.clock, self.stop, on_error=world.errors.append)
        self.task = asyncio.create_task(serving)

    async def unary(self, service: str, method: str, request: Any, **options: Any) -> Any:
        return await self.intercept(method, functools.partial(super().unary, service, method, request, **options))

    async def stream(self, service: str, method: str, request: Any) -> Any:
        async for response in super().stream(service, method, request):
            await asyncio.sleep(self.lag_s)
            yield response


class WidgetCluster(SimulatedCluster):
    errors: list[Exception]

    async def run(self, controller: Controller[Any]) -> Replica:
        await self.apply(*manifests(controller, image="", namespace="default")[:-1])
        return Replica(self, controller)

    async def resize(self, size: int, name: str = "w") -> None:
        await self.client.patch(Widget, name, {"spec": {"size": size}})

    async def config_maps(self) -> dict[str, dict[str, str]]:
        return {obj.name: obj.data for obj in await self.client.list(ConfigMap)}

    async def events(self, reason: str) -> list[str]:
        return [event["message"] for event in await self.client.list("v1/Event") if event["reason"] == reason]

    def take_errors(self) -> str:
        text = "\n".join(map(repr, self.errors))
        self.errors.clear()
        return text


def simulated(test: Callable[[WidgetCluster], Any]) -> Callable[[], None]:
    """Run an async test on simulated time. It fails if a controller reports an error that the test does not take."""

    async def main(clock: ManualClock) -> None:
        world = WidgetCluster(clock=clock)
        world.errors = []
        await world.apply(namespace("default"), namespace("kube-system"), Widget.crd())
        await world.start()
        try:
            await world.pause(1)
            await test(world)
            assert not world.errors
        finally:
            await world.stop()

    def run() -> None:
        clock = ManualClock()
        with asyncio.Runner(loop_factory=lambda: SimulatedLoop(clock)) as runner:
            runner.run(main(clock))

    return run
