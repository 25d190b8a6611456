"""MetalLB's annotations and ServiceLB's labels."""

from __future__ import annotations

from unittest.mock import Mock

import pytest

from steersman._reconciliation.intents import Patch
from steersman.types import Namespace
from steersman_common.foreign.values import LB_POOL, METALLB_PREFIXES, METALLB_WEBHOOK
from steersman_control.controllers.network.loadbalancer import View, reconcile
from steersman_control.controllers.network.metallb import Requests
from tests.unit.control.controllers.network.balancers import NOW, POOL, A, B, patched, served, service, settled


def assigned(*services, webhook=None):
    """The last digit of each Service's new address."""
    system = Namespace()
    context = Mock()
    context.cache().get = lambda _namespace, name: {"kube-system": system, METALLB_WEBHOOK: webhook}[name]
    requests = Requests(context)
    intents = reconcile(View(tuple(map(requests.resolve, services)), POOL), NOW).intents
    patches = (intent for intent in intents if isinstance(intent, Patch))
    return {patch.name: int(patch.patch["status"]["loadBalancer"]["ingress"][0]["ip"][-1]) for patch in patches}


@pytest.mark.parametrize("prefix", METALLB_PREFIXES)
def test_a_fixed_address(prefix):
    services = service("a"), service("b", annotations={f"{prefix}loadBalancerIPs": "192.0.2.1"})
    assert assigned(*services) == {"a": 2, "b": 1}
    assert assigned(*services, webhook=object()) == {"a": 1}


def test_services_with_one_sharing_key_share_an_address_unless_their_ports_conflict():
    new, old = ({f"{prefix}allow-shared-ip": "dns"} for prefix in METALLB_PREFIXES)
    services = service("a", 53, annotations=new), service("b", 80, annotations=old), service("c", 80, annotations=new)
    assert assigned(*services) == {"a": 1, "b": 1, "c": 2}


@pytest.mark.parametrize(("pool", "addresses"), [("lan", [B.address]), ("other", [])])
def test_only_the_nodes_of_its_pool_serve_a_service(pool, addresses):
    web = patched(service("web"), metadata={"labels": {LB_POOL: pool}})
    assert list(served(*settled(web, hosts=(A, B._replace(pool="lan"))))) == addresses
