"""A cluster in memory for the ingress controller's tests: the real API handlers, one node, and that node's feed."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping
from typing import Any

import yaml

from steersman.types.proxy import ProxyHost, ProxyPorts, Route
from steersman_control.autoscale.waking import Waking
from steersman_control.ingress.controller import IngressController
from tests.support.patience import until
from tests.unit.control.ingress.asking import rule
from tests.unit.control.sessions.plane import Plane, unpacked

NODE = "node-1"
NODE_ADDRESS = "192.0.2.1"
TLS_SECRET = "cert"


class Agent:
    """The objects that a node's agent has received in one session."""

    def __init__(self, plane: Plane) -> None:
        self._feed = plane.feeds.open(NODE)
        self._objects: dict[str, bytes] = {}
        self._changed_keys: list[str] = []

    def routes(self, table: str, host: str) -> tuple[Route, ...]:
        """Return a host's routes, or none if the agent does not have the host."""
        data = self._get(f"ProxyHost/{table}/{host}")
        return ProxyHost.decode(data).routes if data else ()

    def ports(self) -> ProxyPorts | None:
        data = self._get("ProxyPorts//ports")
        return ProxyPorts.decode(data) if data else None

    def has_tls_secret(self) -> bool:
        return bool(self._get(f"Secret/default/{TLS_SECRET}"))

    def take_changed_keys(self) -> list[str]:
        """Return the keys of the objects that were sent since the last call."""
        self._receive()
        keys, self._changed_keys = self._changed_keys, []
        return keys

    def _get(self, key: str) -> bytes:
        self._receive()
        return self._objects.get(key, b"")

    def _receive(self) -> None:
        while (message := self._feed.take()) is not None:
            for event in unpacked(message).changes.events:
                key = f"{event.object.kind}/{event.object.namespace}/{event.object.name}"
                self._changed_keys.append(key)
                self._objects[key] = event.object.json  # empty after a deletion
            if not self._feed.pending.is_set():
                return


class IngressCluster:
    """Starts and stops the controller, as a change of leader does, and has shorthands for the API."""

    def __init__(self, plane: Plane) -> None:
        self.plane = plane
        self.client = plane.client
        self._controller: asyncio.Task[None] | None = None

    def start_controller(self, waking: Waking | None = None) -> None:
        controller = IngressController(self.client, self.plane.feeds, self.plane.clock, waking=waking)
        self._controller = asyncio.create_task(controller.run())

    async def stop_controller(self) -> None:
        if self._controller is not None:
            self._controller.cancel()
            await asyncio.gather(self._controller, return_exceptions=True)

    async def add_node(self, name: str, address: str) -> None:
        await self.plane.create("Node", name, status={"addresses": [{"type": "InternalIP", "address": address}]})

    async def create_ingress(
        self,
        name: str,
        host: str,
        path: str = "/",
        *,
        namespace: str = "default",
        tls: bool = False,
        annotations: Mapping[str, str] | None = None,
    ) -> None:
        """Create an Ingress that routes one path to the Service `web`."""
        spec: dict[str, Any] = {"ingressClassName": "steersman", **yaml.safe_load(rule(path, host=host))}
        if tls:
            spec["tls"] = [{"hosts": [host], "secretName": TLS_SECRET}]
        metadata = {"name": name, "namespace": namespace, "annotations": annotations or {}}
        await self.client.create(
            {"apiVersion": "networking.k8s.io/v1", "kind": "Ingress", "metadata": metadata, "spec": spec}
        )

    async def addresses(self, ingress: str, namespace: str = "default") -> list[str]:
        """Return the addresses in an Ingress's status."""
        status = (await self.client.get("ingresses", ingress, namespace)).get("status", {})
        return [entry.get("ip", "") for entry in status.get("loadBalancer", {}).get("ingress", ())]

    async def wait_for_addresses(self, ingress: str, *expected: str) -> None:
        async def has_addresses() -> bool:
            return await self.addresses(ingress) == list(expected)

        await until(has_addresses, f"the Ingress {ingress} has the addresses {expected}")

    async def wait_for_shared_service(self, *, exists: bool = True) -> None:
        async def is_as_expected() -> bool:
            return bool(await self.client.list("services", "kube-system")) == exists

        await until(is_as_expected, f"the shared Service {'exists' if exists else 'is gone'}")
