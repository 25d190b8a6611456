import asyncio
import json
from types import SimpleNamespace

from steersman.clock import ManualClock, SeededEntropy
from steersman.types import EndpointSlice
from steersman_common.images.errors import RegistryError
from steersman_node.runtime.images.clusterimages import SILENT_S, ClusterImages, member_addresses
from steersman_node.runtime.images.reference import parse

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
    """Counts how often it is asked for an image."""

    def __init__(self, answer):
        self.clock = ManualClock()
        super().__init__(list, lambda: None, self.clock, SeededEntropy())
        self.requests, self.answer = 0, answer

    async def find(self, _reference, _timeout_s=None):
        self.requests += 1
        await asyncio.sleep(0)
        if isinstance(self.answer, Exception):
            raise self.answer
        return SimpleNamespace(top=self.answer)


async def test_pods_that_start_together_share_a_lookup_and_later_ones_ask_again():
    images = Counting("first")
    assert await asyncio.gather(*(images.newest(WEB) for _ in range(50))) == ["first"] * 50
    assert images.requests == 1
    images.answer = "second"
    images.clock.advance(0.001)
    assert await images.newest(WEB) == "second"


async def test_an_answer_serves_only_the_pods_that_had_arrived_before_its_lookup():
    images = Counting("first")
    arrived = images.clock.monotonic()
    assert await images.newest(WEB, arrived) == "first"
    images.answer = "second"
    images.clock.advance(1)
    assert await images.newest(WEB, arrived) == "first"
    assert await images.newest(WEB, arrived + 0.5) == "second"


async def test_a_silent_cluster_delays_only_the_first_restart():
    images = Counting(RegistryError("no answer"))
    assert await asyncio.gather(*(images.newest(WEB) for _ in range(5))) == [None] * 5
    assert images.requests == 1
    images.answer = "back"
    images.clock.advance(SILENT_S)
    assert await images.newest(WEB) == "back"


async def test_a_refusal_for_one_namespace_does_not_suspend_the_checks_for_others():
    images = Counting(RegistryError("no pod in this namespace", status=403))
    assert await images.newest(parse("shop.ns.steersman.internal/web")) is None
    images.answer = "rebuilt"
    assert await images.newest(WEB) == "rebuilt"
