import asyncio
import json

from node.runtime.clusterimages import ClusterImages, member_addresses
from node.runtime.reference import parse
from steersman.clock import SystemClock
from steersman.types import EndpointSlice

WEB = parse("web:v1")


def slice_of(document):
    return EndpointSlice.decode(json.dumps(document).encode())


def endpoint_slice(namespace, service):
    return slice_of(
        {
            "metadata": {"name": "x", "namespace": namespace, "labels": {"kubernetes.io/service-name": service}},
            "endpoints": [{"addresses": ["192.0.2.1"]}, {"addresses": ["2001:db8::1"]}],
            "ports": [{"port": 6443}],
        }
    )


def test_members_are_the_endpoints_of_the_service_kubernetes():
    slices = [
        endpoint_slice("default", "kubernetes"),
        endpoint_slice("default", "web"),
        endpoint_slice("x", "kubernetes"),
    ]
    assert member_addresses(slices) == ["192.0.2.1:6443", "[2001:db8::1]:6443"]


class Counting(ClusterImages):
    """Has an image, and counts how often it is asked for it."""

    def __init__(self, digest):
        super().__init__(None, list, lambda: None, SystemClock())
        self.requests, self.digest = 0, digest

    async def find(self, _reference):
        self.requests += 1
        await asyncio.sleep(0)
        return (None, type("Manifest", (), {"digest": self.digest})) if self.digest else None


async def test_pods_that_start_together_ask_once_or_twice_for_news():
    images = Counting("sha256:new")
    found = await asyncio.gather(*(images.is_outdated(WEB, "sha256:old") for _ in range(50)))
    assert all(found)
    assert images.requests <= 2
    assert not await images.is_outdated(WEB, "sha256:new")


async def test_an_image_that_the_cluster_has_no_longer_is_not_outdated():
    assert not await Counting("").is_outdated(WEB, "sha256:old")
