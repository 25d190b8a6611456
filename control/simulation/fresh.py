"""The simulation behind `steersman.testing`: a new cluster, which starts as a real one does."""

from __future__ import annotations

import ipaddress
from collections.abc import Iterator
from typing import Final

import msgspec

from control import admission, registry
from control.api.authorization import reviews as access_reviews
from control.api.simulations import Settings, Start
from control.ca.certificates import CertificateAuthority
from control.controllers.nodes import nodelease
from control.member import bootstrap
from control.simulation.session import Simulation
from control.views.kinds import Pod
from steersman import Cache
from steersman._timeouts import TICK_S
from steersman.clock import ManualClock
from steersman.types import PartialObject
from steersman.v1 import objects_pb2
from steersman_common.references import Reference, pod_references

NODE_LABELS: Final = {"kubernetes.io/os": "linux", "kubernetes.io/arch": "amd64"}
CONFIGURATION: Final = ("ConfigMap", "Secret")


class FreshSimulation(Simulation):
    """A cluster with the initial objects and `start.nodes` nodes."""

    without = (nodelease.NAME,)

    def __init__(self, start: Start, clock: ManualClock) -> None:
        authority, _ = CertificateAuthority.create(clock)
        settings = Settings(admission.Config(service_accounts=True), root_ca=authority.certificate_pem.decode())
        super().__init__(msgspec.structs.replace(start, settings=settings), clock)
        access_reviews.register(self.cluster.context.virtuals, self.cluster.context.authorizer)
        self.cluster.nodes.starts = self._is_configured

    async def begin(self, chunks: Iterator[bytes]) -> None:
        assert next(chunks, None) is None
        cluster = self.cluster
        service_cidr = cluster.context.network.service_cidr
        await bootstrap.ensure(cluster.client, service_cidr, dns_ip=str(ipaddress.ip_network(service_cidr)[10]))
        await cluster.start()
        cluster.spawn(bootstrap.keep_definitions(cluster.client, cluster.context.registry), "built-in definitions")
        for kind in CONFIGURATION:
            cache = Cache(cluster.client, PartialObject, resource=kind, entropy=cluster.entropy)
            cache.subscribe(cluster.nodes.wake)
            cluster.spawn(cache.run(), kind)
        for number in range(self._start.nodes):
            await cluster.nodes.add(f"node-{number + 1}", **NODE_LABELS)
        await self._take_baseline()

    async def _next_events(self, request: objects_pb2.WatchRequest) -> objects_pb2.WatchResponse:
        """Advance the clock by one tick at most, so that the client can keep to its timeout."""
        response = await self._pending_events(request)
        if request.revision and not response.events:
            await self.cluster.pause(TICK_S)
        return response

    def _is_configured(self, pod: Pod) -> bool:
        """Return whether the ConfigMaps and Secrets that a pod needs exist, with their keys."""
        store = self.cluster.store

        def exists(reference: Reference) -> bool:
            if (stored := store.peek(f"/core/{reference.resource}/{pod.namespace}/{reference.name}")) is None:
                return False
            document = registry.decode_stored(stored.value)
            return reference.key in ("", *document.get("data", ()), *document.get("binaryData", ()))

        stored = store.peek(f"/core/pods/{pod.key}")
        references = pod_references(registry.decode_stored(stored.value)["spec"]) if stored else ()
        return all(
            reference.optional or exists(reference) for reference in references if reference.kind in CONFIGURATION
        )
