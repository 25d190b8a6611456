"""Examples that are about data: what a person does by their READMEs."""

from __future__ import annotations

import pytest

from tests.e2e.raised import Lab, eventually, pod

pytestmark = pytest.mark.release


def test_collected_logs_hold_what_every_node_s_pods_print(lab: Lab, namespace: str) -> None:
    lab.steer("apply", "-n", namespace, "-f", "examples/logs")
    names = [f"says-{node}" for node in lab.nodes]
    lab.apply(
        *(
            pod(name, f"echo hello from {name}; sleep 3600", node=node)
            for name, node in zip(names, lab.nodes, strict=True)
        ),
        namespace=namespace,
    )
    lab.wait_ready(namespace, "logs-0", *names)

    def collected() -> bool:
        found = lab.in_pod(namespace, "logs-0", "grep -rh 'hello from' /logs")
        return all(f"stdout F hello from {name}\n" in found for name in names)

    eventually(collected, "the lines of all nodes are in one place")
