"""A request waits for a pod. `tests/e2e/holding` tests this under load and faults."""

from __future__ import annotations

import re
from concurrent.futures import ThreadPoolExecutor

from tests.e2e.raised import Lab, deployment, eventually, service


def test_a_request_waits_until_a_pod_is_ready(lab: Lab, namespace: str) -> None:
    node, host = lab.topology.workers[0], f"{namespace}.example"
    lab.apply(service("web"), deployment("web", 1, schedulingGates=[{"name": "test"}]), namespace=namespace)
    rule = ("--rule", f"{host}/*=web:80", "--annotation", "steersman.io/hold-requests=2m")
    lab.steer("create", "ingress", "web", "-n", namespace, *rule)

    def ask() -> str:
        """Return the first answer of the route."""
        script = f"curl -s -w '%{{http_code}}' -H 'Host: {host}' http://{node.address}/"
        answer = lab.on(lab.members[0], script, check=False)
        return "" if answer.endswith(("000", "404")) else answer

    def is_held() -> bool:
        metrics = lab.page(f"/api/v1/nodes/{node.name}/proxy/metrics/envoy")
        return bool(re.search(rf"^steersman_ingress_waiting_requests\{{.*{namespace}.*\}} 1", metrics, re.MULTILINE))

    with ThreadPoolExecutor() as pool:
        answer = pool.submit(eventually, ask, "the route answers")
        eventually(lambda: answer.done() or is_held(), "the request is held")
        (gated,) = eventually(lambda: lab.pods(namespace), "the pod exists")
        lab.client.patch("pods", gated.name, {"spec": {"schedulingGates": None}}, namespace)
        assert f"says {gated.name}" in answer.result()
