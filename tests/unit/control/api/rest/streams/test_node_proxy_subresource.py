"""Who may read an agent's pages, and what is asked of the agent."""

from __future__ import annotations

import pytest

from steersman import ApiError
from steersman.clock import ManualClock, SeededEntropy
from steersman_control.api.authorization import Access
from steersman_control.api.context import ApiContext
from steersman_control.api.leadership import Leadership
from steersman_control.api.requestinfo import Target
from steersman_control.api.rest.streams.node_proxy_subresource import page_start, require_page
from steersman_control.api.rest.streams.service import node_path
from steersman_control.ca.identity import Caller
from steersman_control.registry.kinds.core import NODES
from steersman_control.store.local import LocalStore


class Only:
    """Allows one subresource of nodes."""

    def __init__(self, subresource: str) -> None:
        self._subresource = subresource

    def refusal(self, _caller: Caller, access: Access) -> str | None:
        return None if (access.verb, access.subresource, access.name) == ("get", self._subresource, "node-1") else ""


def refused(right: str, path: str, name: str = "node-1") -> str:
    clock = ManualClock()
    context = ApiContext(
        LocalStore(clock),
        Leadership("m", alone=True),
        clock,
        SeededEntropy(1),
        given_authorizer=Only(right),
        dynamic_admission=tuple,
    )
    target = Target(NODES, "", name, "proxy", Caller("prometheus"))
    try:
        require_page(context, target, page_start(target, path, ""))
    except ApiError as error:
        assert error.reason == "Forbidden"
        return error.message
    return ""


@pytest.mark.parametrize(
    ("right", "path"),
    [
        ("metrics", "metrics"),
        ("metrics", "metrics/cadvisor"),
        ("stats", "stats/summary"),
        ("healthz", "healthz"),
        ("pods", "pods"),
        ("proxy", "metrics/cadvisor"),
        ("proxy", "configz"),
    ],
)
def test_the_kubelets_right_or_the_proxys_will_do(right: str, path: str) -> None:
    assert refused(right, path) == ""


@pytest.mark.parametrize(
    ("right", "path"),
    [("metrics", "stats/summary"), ("metrics", "pods"), ("metrics", "metricsx"), ("stats", "configz")],
)
def test_another_right_will_not(right: str, path: str) -> None:
    assert 'cannot get resource "nodes/proxy"' in refused(right, path)


def test_the_right_is_asked_for_the_node_itself_whatever_port_is_named() -> None:
    assert refused("metrics", "metrics", "https:node-1:10250") == ""
    assert refused("metrics", "metrics", "node-2") != ""


def test_a_page_is_asked_for_by_its_path() -> None:
    assert node_path("/api/v1/nodes/node-1/proxy/stats/summary") == "stats/summary"
    assert node_path("/api/v1/nodes/node-1/proxy") == ""
    start = page_start(Target(NODES, "", "node-1:10250", "proxy", Caller("a")), "/metrics/", "a=b")
    assert (start.node, start.path, start.query) == ("node-1", "metrics", "a=b")
