"""The simulation behind `steersman.testing`: a new cluster, which starts as a real one does."""

from __future__ import annotations

import ipaddress
from collections.abc import Iterator
from typing import Final

import msgspec

from steersman._timeouts import TICK_S
from steersman.clock import ManualClock
from steersman.v1 import objects_pb2
from steersman_common.wellknown import ARCH_LABEL, OS_LABEL
from steersman_control import admission
from steersman_control.api.authorization import reviews as access_reviews
from steersman_control.api.simulations import Settings, Start
from steersman_control.ca.certificates import CertificateAuthority
from steersman_control.controllers.nodes import nodelease
from steersman_control.member import bootstrap
from steersman_control.simulation.pods.checkinghost import CheckingHost
from steersman_control.simulation.session import Simulation

NODE_LABELS: Final = {OS_LABEL: "linux", ARCH_LABEL: "amd64"}


class FreshSimulation(Simulation):
    """A cluster with the initial objects and `start.nodes` nodes."""

    without = (nodelease.NAME,)

    def __init__(self, start: Start, clock: ManualClock) -> None:
        authority, _ = CertificateAuthority.create(clock)
        settings = Settings(admission.Config(service_accounts=True), root_ca=authority.certificate_pem.decode())
        super().__init__(msgspec.structs.replace(start, settings=settings), clock)
        access_reviews.register(self.cluster.context.virtuals, self.cluster.context.authorizer)
        self.cluster.nodes.host = CheckingHost(self.cluster.context)

    async def begin(self, chunks: Iterator[bytes]) -> None:
        assert next(chunks, None) is None
        cluster = self.cluster
        service_cidr = cluster.context.network.service_cidr
        await bootstrap.ensure(cluster.client, service_cidr, dns_ip=str(ipaddress.ip_network(service_cidr)[10]))
        await cluster.start()
        cluster.spawn(bootstrap.keep_definitions(cluster.client, cluster.context.registry), "built-in definitions")
        cluster.spawn(cluster.nodes.follow_references(), "references")
        for number in range(self._start.nodes):
            await cluster.nodes.add(f"node-{number + 1}", **NODE_LABELS)
        await self._take_baseline()

    async def _next_events(self, request: objects_pb2.WatchRequest) -> objects_pb2.WatchResponse:
        """Advance the clock by one tick at most, so that the client can keep to its timeout."""
        response = await self._pending_events(request)
        if request.revision and not response.events:
            await self.cluster.pause(TICK_S)
        return response
