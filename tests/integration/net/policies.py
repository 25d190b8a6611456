"""Pods under NetworkPolicies, on the hosts of the fixture `world`."""

from __future__ import annotations

import contextlib
import socket
from dataclasses import replace
from pathlib import Path
from typing import Any

from steersman.types import Namespace, Pod
from steersman.types.networking import NetworkPolicy, PodPeer
from steersman_common.network.ipfamilies import family_of
from steersman_net.view import MeshView, PolicyView
from tests.integration.net.packets import tcp, udp

NETNS = Path("/run/netns")
REFUSED_S = 0.4  # a packet that is dropped is waited for so long; the same way was open a moment before


class PolicedPods:
    """Pods with labels, and the policies that each host is sent."""

    def __init__(self, world: Any) -> None:
        self.world = world
        self.service_ip = world.family.first(("10.96.0.7", "fd00:10:96::7"))
        self.mesh: dict[str, str] = {}
        self.proxy_listens = True
        self.pods: dict[str, tuple[Any, Pod]] = {}
        self.policies: dict[str, NetworkPolicy] = {}
        self.namespaces = {
            name: Namespace.from_dict({"metadata": {"name": name, "labels": {"team": name}}})
            for name in ("default", "b")
        }

    async def pod(
        self, name: str, host: Any, namespace: str = "default", annotations: Any = None, **labels: str
    ) -> Any:
        """A pod, announced before it is attached, as it is to an agent."""
        attached = host.network.attach

        async def attach(uid: str, *args: Any) -> None:
            container = {"name": "c", "ports": [{"name": "http", "containerPort": 8080}]}
            metadata = {"name": name, "namespace": namespace, "uid": uid, "labels": labels or {"app": name}}
            metadata["annotations"] = annotations or {}
            document = {"metadata": metadata, "spec": {"containers": [container]}}
            self.pods[f"{namespace}/{name}"] = host, Pod.from_dict(document)
            await self.update(host)
            await attached(uid, *args)

        host.network.attach = attach
        try:
            made = await self.world.pod(host)
        finally:
            host.network.attach = attached
        self.pods[f"{namespace}/{name}"] = made, self.pods[f"{namespace}/{name}"][1]
        await self.sync()
        return made

    async def policy(self, name: str, **spec: Any) -> None:
        document = {"metadata": {"name": name, "namespace": "default"}, "spec": {"podSelector": {}, **spec}}
        self.policies[f"default/{name}"] = NetworkPolicy.from_dict(document)
        await self.sync()

    async def sync(self) -> None:
        for host in self.world.hosts:
            await self.update(host)

    async def update(self, host: Any) -> None:
        here = {key: pod for key, (place, pod) in self.pods.items() if host in (place, getattr(place, "host", None))}
        peers = {
            key: PodPeer(
                metadata=pod.metadata,
                address=place.addresses[0],
                second_address="".join(place.addresses[1:]),
                ports=pod.spec.containers[0].ports,
            )
            for key, (place, pod) in self.pods.items()
            if key not in here
        }
        view = PolicyView(dict(self.policies), here, peers, self.namespaces)
        addresses = {place.uid: place.addresses for place, _ in map(self.pods.get, here) if place is not host}
        mesh = MeshView(dict(self.mesh), self.proxy_listens)
        namespaces = {place.uid: str(NETNS / place.netns) for place, _ in map(self.pods.get, here) if place is not host}
        await host.network.sync(
            replace(self.world.view, policies=view, mesh=mesh, pod_addresses=addresses, pod_namespaces=namespaces)
        )

    async def reaches(self, source: Any, address: str, port: int = 8080, how: Any = tcp) -> bool:
        with contextlib.suppress(OSError):
            return bool(await self.world.in_netns(source.netns, _patiently, how, address, port))
        return False


def _patiently(how: Any, address: str, port: int) -> Any:
    """Ask until something answers, or for as long as shows that nothing will."""
    kind = socket.SOCK_DGRAM if how is udp else socket.SOCK_STREAM
    with socket.socket(family_of(address).socket_family, kind) as channel:
        channel.settimeout(REFUSED_S)
        channel.connect((address, port))
        if kind == socket.SOCK_DGRAM:
            channel.send(b"?")
        return channel.recv(100)
