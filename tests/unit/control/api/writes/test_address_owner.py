"""The API's managedFields tell the load balancer controller which addresses it assigned."""

from __future__ import annotations

from unittest.mock import Mock

from steersman._reconciliation.intents import Patch
from steersman.types import Service
from steersman_control.controllers.framework.controller import ControllerContext
from steersman_control.controllers.network import loadbalancer
from steersman_control.controllers.network.addresspool import parse_pool
from tests.unit.control.api.conftest import ApiUnderTest


async def test_only_the_clusters_own_address_is_replaced_when_the_pool_changes(api: ApiUnderTest) -> None:
    ours, theirs = api.client.acting_as(loadbalancer.NAME), api.client.acting_as("metallb")
    writers = {"ours": [ours], "theirs": [theirs], "edited": [ours, api.client]}
    for name, clients in writers.items():
        spec = {"type": "LoadBalancer", "ports": [{"port": 80}]}
        service = {"apiVersion": "v1", "kind": "Service", "metadata": {"name": name}, "spec": spec}
        await api.client.create(service, namespace="default")
        for number, client in enumerate(clients, 1):
            status = {"status": {"loadBalancer": {"ingress": [{"ip": f"198.51.100.{number}"}]}}}
            await client.patch("services", name, status, "default", subresource="status")
    informers = Mock()
    informers.cache().by_index.return_value = [await api.client.get(Service, name, "default") for name in writers]
    informers.cache().get.return_value = None
    context = ControllerContext(api.client, Mock(), informers)
    controller = loadbalancer.LoadBalancerController(context, loadbalancer.Options(parse_pool("192.0.2.1")))
    view = await controller.observe(loadbalancer.ALL, None)
    assert view is not None
    (patch,) = loadbalancer.reconcile(view, Mock()).intents
    assert isinstance(patch, Patch)
    assert (patch.name, patch.patch["status"]["loadBalancer"]["ingress"][0]["ip"]) == ("ours", "192.0.2.1")
    assert patch.done is not None
    assert patch.done.message.startswith(
        "198.51.100.1 is not in --load-balancer-addresses 192.0.2.1, so it was replaced"
    )
