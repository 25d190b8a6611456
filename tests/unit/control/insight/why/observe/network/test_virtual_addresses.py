"""The Service that has a Compose service's address is judged without its placeholder port."""

import pytest

from steersman_common.network.virtualaddresses import ADDRESS_OF, PLACEHOLDER_PORT
from tests.unit.control.insight.why.situations import WEB, client_and_service, failing
from tests.unit.control.insight.why.world import crashed, pod


def add_address(world, name, selector):
    metadata = {"name": f"{name}-vip", "annotations": {ADDRESS_OF: name}}
    spec = {"type": "ClusterIP", "clusterIP": "10.96.0.8", "selector": selector, "ports": [PLACEHOLDER_PORT]}
    world.put({"apiVersion": "v1", "kind": "Service", "metadata": metadata, "spec": spec})


@pytest.mark.parametrize(("kind", "name"), [("Service", "web-vip"), ("Pod", "web-1")])
def test_the_placeholder_port_is_no_fault(kind, name):
    world = client_and_service(clusterIP="None", ports=[])
    without_address = world.why("Pod", "web-1").code
    add_address(world, "web", WEB)
    assert world.why(kind, name).code == without_address


def test_an_error_with_the_virtual_address_leads_to_its_service():
    world = failing("connect() failed (111: Connection refused) while connecting to upstream 10.96.0.8:5432")
    world.change("Service", "db", spec={"clusterIP": "None", "ports": []})
    add_address(world, "db", {"app": "db"})
    world.put(pod("db", labels={"app": "db"}, state=crashed(1)))
    assert "Service db is unreachable" in world.why("Pod", "web").cause
