"""Which pods a virtual address leads to. `tests/integration/net/test_virtual_addresses.py` sends packets."""

import pytest

from steersman.types import EndpointSlice, Service
from steersman_net.services.virtual import destination_rules

BEST_FIRST = [
    {"ready": True, "serving": True},
    {"ready": False, "serving": True, "terminating": True},
    {"ready": False, "serving": False},
    {"ready": False, "serving": False, "terminating": True},
]


@pytest.mark.parametrize("best", range(len(BEST_FIRST)))
def test_only_the_healthiest_pods_get_traffic(best):
    service = Service.from_dict({"metadata": {"name": "web"}, "spec": {"clusterIP": "10.96.0.7"}})
    endpoints = [{"addresses": [f"10.244.1.{2 + rank}"], "conditions": state} for rank, state in enumerate(BEST_FIRST)]
    document = {"metadata": {"name": "web"}, "addressType": "IPv4", "endpoints": endpoints[best:]}
    rules = destination_rules(service, [EndpointSlice.from_dict(document)], "10.244.1.0/24")
    assert {address for _, address, _ in rules.targets} == {f"10.244.1.{2 + best}"}
