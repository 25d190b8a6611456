"""The chain of guards for gRPC servers in tests that have no whole member."""

from __future__ import annotations

from typing import Any

from prometheus_client import CollectorRegistry

from steersman.clock import SeededEntropy
from steersman_control.api.authentication import Authenticator
from steersman_control.api.authentication.revocation import Revocations
from steersman_control.api.authorization import ClusterAuthorizer
from steersman_control.api.chain import Chain
from steersman_control.api.flowcontrol import FlowControl
from steersman_control.api.grpc.credentials import CallerResolver
from steersman_control.api.grpc.exchange import GrpcChain
from steersman_control.api.leadership import Leadership
from steersman_control.registry import REGISTRY


class CurrentRevocations(Revocations):
    """Revocations of a store that has nothing to catch up with."""

    async def admit(self, caller: Any) -> None:
        self.check(caller)


def grpc_chain(store: Any, clock: Any, *, callers: Any = None, **guards: Any) -> GrpcChain:
    """Build a chain without tokens and an audit log. `guards` replace arguments of `Chain`."""
    defaults = {
        "revocations": CurrentRevocations(store, Leadership("control-1", alone=True)),
        "auditor": None,
        "flows": FlowControl(store, clock, CollectorRegistry()),
        "authorizer": ClusterAuthorizer(store),
    }
    chain = Chain(**(defaults | guards), clock=clock, entropy=SeededEntropy(1))
    return GrpcChain(chain, callers or CallerResolver(Authenticator().of_token), REGISTRY)
