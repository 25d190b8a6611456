"""The kubelet's counters of pods with a user namespace."""

from __future__ import annotations

from typing import Any

import pytest

from steersman_node.runtime import interface as rt
from tests.unit.node.conftest import Node, make_pod


def counts(node: Node) -> tuple[float | None, ...]:
    names = ("kubelet_started_user_namespaced_pods_total", "kubelet_started_user_namespaced_pods_errors_total")
    return tuple(map(node.host.metrics.registry.get_sample_value, names))


@pytest.mark.parametrize(("host_users", "expected"), [(False, (1, 0)), (True, (0, 0))])
async def test_only_pods_with_a_user_namespace_are_counted(node: Node, host_users: bool, expected: Any) -> None:
    await node.start(make_pod(hostUsers=host_users))
    assert counts(node) == expected


async def test_a_container_that_never_starts_is_one_error(node: Node, monkeypatch: pytest.MonkeyPatch) -> None:
    async def refuse(_spec: rt.ContainerSpec) -> rt.Container:
        raise rt.RuntimeFailure(rt.RUN_CONTAINER_ERROR, "executable file not found")

    monkeypatch.setattr(node.runtime, "start_container", refuse)
    await node.start(make_pod(hostUsers=False))
    await node.time.advance(60)
    assert counts(node) == (1, 1)
