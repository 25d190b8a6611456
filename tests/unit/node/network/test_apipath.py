"""Which addresses a node's pods use for the API."""

from __future__ import annotations

import asyncio

import pytest

from steersman.clock import ManualClock
from steersman.types import EndpointSlice
from steersman_node.network.apipath import PROBE_PERIOD_S, ApiPath

OWN, PUBLIC = "10.0.0.11", "203.0.113.11"


def endpoint_slice(service: str) -> EndpointSlice:
    metadata = {"name": service, "namespace": "default", "labels": {"kubernetes.io/service-name": service}}
    return EndpointSlice.from_dict(
        {"metadata": metadata, "endpoints": [{"addresses": [OWN]}], "ports": [{"port": 6443}]}
    )


async def history(servers, *periods, is_direct=False):
    """Return the API's addresses after each period, given the addresses that answer in it, and the number of probes."""
    clock, seen, probed = ManualClock(), [], []
    stored = {f"default/{name}": endpoint_slice(name) for name in ("kubernetes", "other")}

    async def probe(target):
        probed.append(target)
        return target[0] if target[0] in periods[len(seen)] else ""

    async def sleep(_):
        slices = path.slices()
        assert slices["default/other"] is stored["default/other"]
        seen.append([endpoint.addresses[0] for endpoint in slices["default/kubernetes"].endpoints])
        clock.advance(PROBE_PERIOD_S)
        if len(seen) == len(periods):
            raise asyncio.CancelledError

    path = ApiPath(lambda: stored, lambda: None, clock, sleep)
    with pytest.raises(asyncio.CancelledError):
        await path.run([f"{server}:7443" for server in servers], lambda: is_direct, probe)
    return seen, len(probed)


async def test_the_joined_address_is_used_only_while_it_alone_answers_and_through_an_outage():
    seen, _ = await history([OWN, PUBLIC], set(), {PUBLIC}, set(), {OWN, PUBLIC})
    assert seen == [[OWN], [PUBLIC], [PUBLIC], [OWN]]


async def test_an_ordinary_node_probes_nothing():
    assert await history([OWN, "127.0.0.1"], set()) == ([[OWN]], 0)
    assert await history([OWN, PUBLIC], {PUBLIC}, is_direct=True) == ([[OWN]], 0)
