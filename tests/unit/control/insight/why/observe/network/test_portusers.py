"""A Service that has lost a port on the nodes learns who has it, as far as the caller may know."""

from __future__ import annotations

import pytest

from tests.unit.control.insight.why.situations import client_and_service

MESSAGE = "port 80/TCP is used by a Service in another namespace"
HOLDER = """
    apiVersion: v1
    kind: Service
    metadata: {name: first, namespace: theirs}
    spec: {type: LoadBalancer, ports: [{port: 80, protocol: TCP}]}
    status:
      conditions: [{type: ServedByNodes, status: "True", reason: Served}]
      loadBalancer: {ingress: [{ip: 192.0.2.1, ipMode: Proxy, ports: [{port: 80, protocol: TCP}]}]}
"""


@pytest.mark.parametrize(
    ("forbidden", "cause"),
    [(set(), f"{MESSAGE} (theirs/first)"), ({"", "theirs"}, MESSAGE)],
    ids=["administrator", "team"],
)
def test_the_other_service_is_named_only_to_those_who_may_read_it(forbidden: set[str], cause: str) -> None:
    world = client_and_service(type="LoadBalancer")
    world.put(HOLDER)
    condition = {"type": "ServedByNodes", "status": "False", "reason": "PortConflict", "message": MESSAGE}
    world.change("Service", "web", status={"conditions": [condition]})
    world.forbidden_namespaces = forbidden
    assert world.why("Service", "web").cause == cause
