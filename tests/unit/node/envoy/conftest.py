"""Envoy's configuration, and its inputs."""

from __future__ import annotations

import datetime as dt
from pathlib import Path

import pytest

from steersman.types import EndpointSlice, ObjectMeta, Service
from steersman.types.proxy import Backend, Chain, Port, ProxyHost, ProxyPorts, Route
from steersman_node.envoy.configuration import Configuration, Inputs
from steersman_node.envoy.secrets import self_signed

OWN, OTHER = (self_signed(dt.datetime(2026, 1, 1, tzinfo=dt.UTC)) for _ in range(2))


def service(**spec) -> Service:
    ports = [{"name": "http", "port": 80, **spec.pop("port", {})}]
    return Service.from_dict({"metadata": {"name": "web", "namespace": "default"}, "spec": {"ports": ports, **spec}})


def piece(*endpoints: dict) -> EndpointSlice:
    return EndpointSlice.from_dict({"ports": [{"name": "http", "port": 8080}], "endpoints": endpoints})


@pytest.fixture
def configuration() -> Configuration:
    return Configuration(OWN, Path("/envoy"), lambda _what, _why, _routes: None)


def inputs(*, service=service(), slices=(), secrets=None, hosts=("a", "b")) -> Inputs:  # noqa: B008
    """HTTPS on one port, with a certificate, for some hosts of one Service."""
    chain = Chain(name="a", server_names=("a",), tls=True, certificates=("default/cert",), table="t")
    backend = Backend(service="default/web", port="http")
    return Inputs(
        ports=ProxyPorts(ports=(Port(number=443, chains=(chain,)),), hosts=tuple(f"t/{name}" for name in hosts)),
        hosts={
            f"t/{name}": ProxyHost(
                metadata=ObjectMeta(name=name, namespace="t"), routes=(Route(name="r", backends=(backend,)),)
            )
            for name in hosts
        },
        services={"default/web": service} if service is not None else {},
        slices=lambda _key: slices,
        secrets=secrets or {},
    )


def unpacked(resource, kind):
    return kind.FromString(resource.body.value)
