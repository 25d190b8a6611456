"""A member's gRPC and REST servers, and the services and routes of each."""

from __future__ import annotations

import asyncio
import socket
from functools import partial
from typing import Final

from steersman.version import KUBERNETES_VERSION, VERSION
from steersman_control.api import kubeletaccess
from steersman_control.api.authentication.methods import openid_pages
from steersman_control.api.cluster.authority import AuthorityHandlers
from steersman_control.api.cluster.pod_ranges import PodRangeHandlers
from steersman_control.api.cluster.users import UserHandlers
from steersman_control.api.errors import as_api_errors
from steersman_control.api.grpc import stream_access
from steersman_control.api.grpc.credentials import CallerResolver
from steersman_control.api.grpc.exchange import GrpcChain
from steersman_control.api.grpc.forwarding_server import ForwardingServicer
from steersman_control.api.grpc.server import BootstrapServer, BridgedServer, GrpcServer
from steersman_control.api.grpc.servicers import (
    ClusterServicer,
    EncryptionServicer,
    ObjectsServicer,
    SchedulingServicer,
)
from steersman_control.api.grpc.simulation import SimulationServicer
from steersman_control.api.metrics.custom import CustomMetrics
from steersman_control.api.rest import RestServer
from steersman_control.api.rest.grpc_bridge import GrpcBridge
from steersman_control.api.rest.images import ImageRoutes
from steersman_control.api.rest.pages import Pages
from steersman_control.api.rest.router import Router
from steersman_control.api.rest.server import version_document
from steersman_control.api.rest.streams.service import Streams
from steersman_control.api.rest.ui import PageRoutes
from steersman_control.controllers.network.addresspool import parse_pool
from steersman_control.insight.state.collector import CONTENT_TYPE as STATE_TYPE
from steersman_control.insight.targets import CONTENT_TYPE as TARGETS_TYPE
from steersman_control.insight.targets import ROLES
from steersman_control.member.parts import Parts
from steersman_control.sessions import servicers
from steersman_control.transport.rpc import Service

STATE_PATH: Final = "/metrics/state"  # what kube-state-metrics would export
TARGETS_PATH: Final = "/metrics/targets"  # scrape targets by role, as in Prometheus' Kubernetes service discovery
STOP_GRACE_S: Final = 1.0  # for calls under way when the member stops; watches are ended by the store


class Servers:
    """The servers of one member. Create them inside the running event loop."""

    def __init__(self, parts: Parts) -> None:
        config = parts.config
        authenticator = parts.authentication.authenticator
        chain = GrpcChain(parts.chain, CallerResolver(authenticator.of_token), parts.context.registry)
        review_access = partial(kubeletaccess.review, authenticator, parts.context.authorizer)
        self._forwarded = ForwardingServicer(parts.handlers, parts.clock, parts.link.writes)
        for_users = _user_services(parts, chain)
        for_peers = (
            self._forwarded.service,
            servicers.NodeGateway(parts.sessions, review_access=review_access).service,
            servicers.SessionRelay(parts.sessions).service,
        )
        bridge = GrpcBridge(parts.entropy)
        self.grpc = GrpcServer(config.grpc_listen, parts.pki, chain, (*for_users, *for_peers))
        self.bridged = BridgedServer(bridge.address, chain, for_users)
        self.bootstrap = BootstrapServer(config.bootstrap_address, parts.pki, chain, parts.sessions.bootstrap.service)
        self.rest = RestServer(config.rest_listen, parts.pki, _router(parts), bridge, config.apiserver)

    async def start(self, rest_socket: socket.socket | None) -> None:
        """Open the ports. Raises ListenError."""
        await self.start_rest(rest_socket)
        await self.bootstrap.start()
        await self.grpc.start()
        await self._set_serving(True)

    async def start_rest(self, rest_socket: socket.socket | None) -> None:
        """Open only the REST port, which also serves gRPC. Raises ListenError."""
        await self.bridged.start()
        await self.rest.start(rest_socket)

    async def drain(self) -> None:
        """Fail the health checks, so that load balancers and clients go to other members."""
        await self._set_serving(False)
        self.rest.drain()

    async def stop(self) -> None:
        """Close the ports, after a short grace period for the calls under way."""
        self._forwarded.close()
        servers = (self.grpc, self.bridged, self.bootstrap)
        await asyncio.gather(*(server.stop(STOP_GRACE_S) for server in servers), return_exceptions=True)
        await self.rest.stop()

    async def _set_serving(self, serves: bool) -> None:
        await self.grpc.set_serving(serves)
        await self.bridged.set_serving(serves)


def _user_services(parts: Parts, chain: GrpcChain) -> tuple[Service, ...]:
    """Build the gRPC services that both the main port and the REST port serve."""
    config = parts.config
    authority = AuthorityHandlers(parts.context, parts.authority)
    users = UserHandlers(parts.context, parts.authority)
    pod_ranges = PodRangeHandlers(
        parts.context,
        parse_pool(config.load_balancer_addresses),
        lambda: (*parts.members.grpc_addresses(), config.api_address),
        parts.sessions.ipv6_obstacles,
    )
    cluster = ClusterServicer(
        parts.cluster,
        parts.membership,
        parts.snapshots,
        users,
        authority,
        pod_ranges,
        parts.backup_schedule,
        parts.link,
    )
    return (
        ObjectsServicer(parts.handlers, parts.link, chain).service,
        cluster.service,
        EncryptionServicer(parts.encryption, parts.link).service,
        *([_scheduling_service(parts)] if config.apiserver.has_controllers else []),
        SimulationServicer(parts.handlers.simulations, parts.reports, parts.context.registry).service,
        servicers.Streams(parts.sessions, admit=partial(stream_access.admit, parts.context)).service,
    )


def _scheduling_service(parts: Parts) -> Service:
    from steersman_control.api.scheduling import SchedulingHandlers  # noqa: PLC0415 - loads the scheduler and NumPy

    scheduling = SchedulingHandlers(parts.context, parts.handlers, parts.leader.offers)
    return SchedulingServicer(scheduling, parts.link).service


def _router(parts: Parts) -> Router:
    custom_metrics = CustomMetrics(parts.context, parts.handlers.reads, parts.prometheus)
    pages = Pages(
        parts.handlers,
        parts.checks,
        parts.registry,
        version=version_document(VERSION, KUBERNETES_VERSION),
        address=parts.config.advertised_rest,
        documents={
            **openid_pages(parts.authentication.accounts, parts.config.advertised_rest),
            STATE_PATH: partial(_state_page, parts),
            **{f"{TARGETS_PATH}/{role}": partial(_targets_page, parts, role) for role in ROLES},
        },
        aggregation=parts.aggregation,
        custom_metrics=custom_metrics,
        dashboard=PageRoutes(parts.handlers, parts.link, parts.membership, parts.prometheus),
    )
    return Router(
        parts.chain,
        parts.authentication.authenticator,
        parts.handlers,
        parts.link,
        parts.registry,
        pages=pages,
        streams=Streams(parts.context, parts.sessions.connect, parts.client).by_subresource(),
        aggregation=parts.aggregation,
        custom_metrics=custom_metrics,
        image_routes=ImageRoutes(parts.context, parts.images),
        notices=parts.config.apiserver.notices,
    )


async def _state_page(parts: Parts) -> tuple[str, bytes]:
    """Return the object state metrics, from this member's copy of the store.

    Raises ApiError if no leader confirms that the copy is current. Outdated state would end alerts, whereas a failed
    scrape holds them.
    """
    with as_api_errors():
        await parts.context.barrier.wait()
    return STATE_TYPE, await parts.state.page() + await parts.health.text()


async def _targets_page(parts: Parts, role: str) -> tuple[str, bytes]:
    """Return the scrape targets of a role, from this member's copy of the store."""
    return TARGETS_TYPE, await parts.targets.page(role)
