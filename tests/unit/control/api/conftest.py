"""A member's handlers over a store in memory, and the SDK's client in front of them."""

from __future__ import annotations

from unittest.mock import AsyncMock

import pytest

from steersman import AsyncClient
from steersman.clock import ManualClock, SeededEntropy
from steersman_control.api.context import ApiContext, ClusterNetwork, DynamicAdmission
from steersman_control.api.handlers import Handlers
from steersman_control.api.leadership import Leadership
from steersman_control.api.local import LocalTransport
from steersman_control.api.simulations import UndoForecast
from steersman_control.ca.identity import AUTHENTICATED, MASTERS, Caller
from steersman_control.store.local import LocalStore

CONTAINERS = [{"name": "web", "image": "app:1", "command": ["serve"]}, {"name": "proxy", "image": "proxy:1"}]
WEB = {
    "apiVersion": "apps/v1",
    "kind": "Deployment",
    "metadata": {"name": "web"},
    "spec": {
        "selector": {"matchLabels": {"app": "web"}},
        "template": {"metadata": {"labels": {"app": "web"}}, "spec": {"containers": CONTAINERS}},
    },
}


class ApiUnderTest:
    """One member; `client` is an administrator's."""

    def __init__(self) -> None:
        self.clock = ManualClock()
        self.store = LocalStore(self.clock)
        self.leadership = Leadership("local", alone=True)
        self.admitters: list[DynamicAdmission] = []
        self.context = ApiContext(
            self.store, self.leadership, self.clock, SeededEntropy(7), dynamic_admission=lambda: self.admitters
        )
        self.handlers = Handlers(self.context)
        self.handlers.simulations.forecast_undo = AsyncMock(return_value=UndoForecast())  # see tests/sim/undo
        self.admin = Caller("admin", frozenset((MASTERS, AUTHENTICATED)))
        self.client = self.client_of(self.admin)

    def client_of(self, caller: Caller) -> AsyncClient:
        return AsyncClient(LocalTransport(self.handlers, caller), entropy=SeededEntropy(8))

    async def namespace(self, name: str = "default") -> None:
        await self.client.create({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name}})

    async def config_map(self, name: str, **labels: str) -> dict[str, object]:
        body = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name, "labels": labels}}
        return await self.client.create(body)

    async def pod(self, name: str, node: str = "", **labels: str) -> dict[str, object]:
        body = {
            "apiVersion": "v1",
            "kind": "Pod",
            "metadata": {"name": name, "labels": labels},
            "spec": {"containers": [{"name": "c", "image": "i"}]},
        }
        created = await self.client.create(body)
        if node:
            binding = {"apiVersion": "v1", "kind": "Binding", "metadata": {"name": name}, "target": {"name": node}}
            request = self.client.create_request(binding, "default", subresource="binding", name=name)
            (result,) = await self.client.batch([request])
            assert result.error is None
        return created

    async def keys(self, prefix: str) -> list[str]:
        return [kv.key.removeprefix(prefix) for kv in (await self.store.range(prefix)).kvs]


@pytest.fixture
async def api() -> ApiUnderTest:
    under_test = ApiUnderTest()
    await under_test.namespace()
    return under_test


@pytest.fixture
def bare() -> ApiUnderTest:
    """Without any namespace."""
    return ApiUnderTest()


def node(name: str, **spec) -> dict:
    return {"apiVersion": "v1", "kind": "Node", "metadata": {"name": name}, "spec": spec}


def with_network(api, **network):
    api.context = ApiContext(
        api.store,
        api.leadership,
        api.clock,
        api.context.entropy,
        network=ClusterNetwork(**network),
        dynamic_admission=lambda: api.admitters,
    )
    api.handlers = Handlers(api.context)
    api.client = api.client_of(api.admin)
    return api.client
