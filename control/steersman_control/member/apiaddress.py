"""One stable address for the API (`--api-address`), as a LoadBalancer Service whose endpoints are the members.

Members lack the privileges to configure an IP address, so an agent announces it, like any load balancer address.
That node forwards connections to all reachable members, so the address need not move when only a member stops.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Mapping
from contextlib import suppress
from ipaddress import IPv4Address
from typing import Any, Final

from steersman.client import AsyncClient
from steersman.document import Document
from steersman.types import Service
from steersman_common.wellknown import SERVICE_NAME_LABEL, SLICE_MANAGED_BY
from steersman_control.api.cluster.members import MemberAddresses, Members
from steersman_control.config.member import BOOTSTRAP_PORT_OFFSET
from steersman_control.controllers.network.announcer import API_CLASS, API_SERVICE
from steersman_control.member.bootstrap import ACTOR, CHECK_PERIOD_S
from steersman_control.raft.interface import RaftStatus
from steersman_control.registry import REGISTRY
from steersman_control.store.interface import Store

NAMESPACE, NAME = API_SERVICE.split("/")
PORTS: Final = {"https": 6443, "grpc": 7443, "join": 7445}


def service(address: str) -> Document:
    return {
        "apiVersion": "v1",
        "kind": "Service",
        "metadata": {"name": NAME, "namespace": NAMESPACE},
        "spec": {
            "type": "LoadBalancer",
            "loadBalancerClass": API_CLASS,
            "loadBalancerIP": address,
            "allocateLoadBalancerNodePorts": False,
            "ports": [{"name": name, "protocol": "TCP", "port": port} for name, port in PORTS.items()],
        },
    }


def endpoint_slices(announced: Mapping[str, MemberAddresses], reachable: Mapping[str, bool]) -> list[Document]:
    """Return one slice per member, because members can have different ports.

    A member that advertises a host name is skipped, because a slice cannot hold host names.
    """
    slices = []
    for member in sorted(announced.keys() & reachable.keys()):
        host, _, grpc_port = announced[member].grpc.rpartition(":")
        ports = int(announced[member].rest.rpartition(":")[2]), int(grpc_port), int(grpc_port) + BOOTSTRAP_PORT_OFFSET
        labels = {SERVICE_NAME_LABEL: NAME, SLICE_MANAGED_BY: "steersman.io"}
        with suppress(ValueError):
            slices.append(
                {
                    "apiVersion": "discovery.k8s.io/v1",
                    "kind": "EndpointSlice",
                    "metadata": {"name": f"{NAME}-{member}", "namespace": NAMESPACE, "labels": labels},
                    "addressType": "IPv4",
                    "endpoints": [{"addresses": [str(IPv4Address(host))], "conditions": {"ready": reachable[member]}}],
                    "ports": [
                        {"name": name, "protocol": "TCP", "port": port} for name, port in zip(PORTS, ports, strict=True)
                    ],
                }
            )
    return slices


async def keep(
    client: AsyncClient, store: Store, members: Members, status: Callable[[], RaftStatus], address: str
) -> None:
    """Keep the Service and its endpoints up to date, until cancelled.

    A leader without `address` maintains a Service that exists, because the flag may be missing on this member only.
    """
    client = client.acting_as(ACTOR)
    key = REGISTRY.find(kind="Service").key(NAMESPACE, NAME)
    published: tuple[int, list[Document]] | None = None  # the Service's revision, and the slices
    while True:
        stored = store.peek(key)
        is_ours = stored is not None and Service.decode(stored.value).spec.load_balancer_class == API_CLASS
        if address or is_ours:
            slices = endpoint_slices(members.announced, {member.name: member.reachable for member in status().members})
            state = stored.mod_revision if stored is not None else 0, slices
            if state != published:
                await _publish(client, address, slices)
                published = state
        await asyncio.sleep(CHECK_PERIOD_S)


async def _publish(client: AsyncClient, address: str, slices: list[Document]) -> None:
    if address:
        await _apply(client, [service(address)])
    current = await client.get(Service, NAME, NAMESPACE)
    owner = {"apiVersion": "v1", "kind": "Service", "name": NAME, "uid": current.uid}
    await _apply(
        client,
        [
            endpoint_slice | {"metadata": endpoint_slice["metadata"] | {"ownerReferences": [owner]}}
            for endpoint_slice in slices
        ],
    )
    desired_names = {endpoint_slice["metadata"]["name"] for endpoint_slice in slices}
    for endpoint_slice in await client.list("endpointslices", NAMESPACE, labels=f"{SERVICE_NAME_LABEL}={NAME}"):
        if endpoint_slice["metadata"]["name"] not in desired_names:
            await client.delete("endpointslices", endpoint_slice["metadata"]["name"], NAMESPACE)
    status = {"status": {"loadBalancer": {"ingress": [{"ip": current.spec.load_balancer_ip, "ipMode": "VIP"}]}}}
    await client.patch(Service, NAME, status, NAMESPACE, subresource="status")


async def _apply(client: AsyncClient, documents: list[dict[str, Any]]) -> None:
    if not documents:
        return
    for result in await client.apply(documents):
        if result.error is not None:
            raise result.error
