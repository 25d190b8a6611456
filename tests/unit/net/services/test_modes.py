from __future__ import annotations

import pytest

from steersman_net.services.endpointslicecache import EndpointSliceCache
from steersman_net.services.modes import ServiceProxy
from steersman_net.view import HostNetwork
from tests.unit.net.services.conftest import make_service


@pytest.mark.parametrize("mode", ["nftables", "iptables", "ipvs"])
@pytest.mark.parametrize(("service_cidr", "listed"), [("10.96.0.0/16", False), ("10.95.0.0/16", True)])
async def test_a_cluster_ip_outside_the_main_range_is_guarded_by_its_address(mode, service_cidr, listed):
    proxy = ServiceProxy(HostNetwork("node-1", "192.0.2.1", service_cidr=service_cidr, proxy_mode=mode))
    proxy._pod_cidr = "10.244.1.0/24"
    cache = EndpointSliceCache()
    cache.services["default/web"] = make_service()
    rules = await proxy.rules(["default/web"], cache, "")
    assert (("clusterips", "10.96.0.7") in rules["default/web"].elements) is listed
