"""Envoy's resources: packed messages versioned by their content, so that a restarted agent resends nothing."""

from __future__ import annotations

import hashlib
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Final

from google.protobuf.any_pb2 import Any
from google.protobuf.duration_pb2 import Duration
from google.protobuf.message import Message
from google.protobuf.struct_pb2 import Struct

from steersman_node.envoy.api import (
    cluster_pb2,
    core_pb2,
    endpoint_pb2,
    listener_pb2,
    route_pb2,
    tls_pb2,
    typed_struct_pb2,
)

PREFIX: Final = "type.googleapis.com/"


def type_url(kind: type[Message]) -> str:
    return PREFIX + kind.DESCRIPTOR.full_name


CLUSTERS: Final = type_url(cluster_pb2.Cluster)
ENDPOINTS: Final = type_url(endpoint_pb2.ClusterLoadAssignment)
SECRETS: Final = type_url(tls_pb2.Secret)
LISTENERS: Final = type_url(listener_pb2.Listener)
ROUTES: Final = type_url(route_pb2.RouteConfiguration)


@dataclass(frozen=True, slots=True)
class Resource:
    """A packed message and its version. For a cluster, `endpoints` is the name of its endpoints resource."""

    version: str
    body: Any
    endpoints: str = ""


Snapshot = Mapping[str, Mapping[str, Resource]]  # by type and name


def packed(message: Message) -> Any:
    return Any(type_url=type_url(type(message)), value=message.SerializeToString(deterministic=True))


def extension(name: str, config: Mapping[str, object] | None = None) -> Any:
    """Pack an extension's configuration from its JSON form. `name` is the full name of its message type."""
    return packed(typed_struct_pb2.TypedStruct(type_url=f"{PREFIX}{name}", value=struct(config or {})))


def struct(values: Mapping[str, object]) -> Struct:
    message = Struct()
    message.update(values)  # type: ignore[arg-type] # whatever JSON has
    return message


def resource(message: Message, encoded_parts: bytes = b"") -> Resource:
    """Pack and version a message. `encoded_parts` holds encoded messages of the same type, which protobuf merges into it."""
    body = packed(message)
    body.value += encoded_parts
    endpoints = message.eds_cluster_config.service_name if isinstance(message, cluster_pb2.Cluster) else ""
    return Resource(hashlib.blake2b(body.value, digest_size=8).hexdigest(), body, endpoints)


def duration(seconds: float) -> Duration:
    whole, microseconds = divmod(round(seconds * 1e6), 1_000_000)
    return Duration(seconds=whole, nanos=microseconds * 1000)


def from_agent() -> core_pb2.ConfigSource:
    """Return the config source that makes Envoy fetch a resource over its existing ADS stream."""
    return core_pb2.ConfigSource(ads=core_pb2.AggregatedConfigSource(), resource_api_version=core_pb2.V3)


def address(host: str, port: int, *, udp: bool = False) -> core_pb2.Address:
    protocol = core_pb2.SocketAddress.UDP if udp else core_pb2.SocketAddress.TCP
    return core_pb2.Address(socket_address=core_pb2.SocketAddress(protocol=protocol, address=host, port_value=port))
