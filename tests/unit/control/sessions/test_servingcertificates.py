"""A node gets a serving certificate only for what is its own."""

from __future__ import annotations

import pytest

from steersman.errors import ApiError
from steersman.types import Node
from steersman_common.wellknown import CONTROL_PLANE_LABEL
from steersman_control.sessions.servingcertificates import serving_names

API_NAMES = {"10.0.0.11", "10.96.0.1", "control-1", "kubernetes", "api.example.com"}


def node(name: str, address: str, *labels: str) -> Node:
    addresses = [{"type": "ExternalIP", "address": "10.96.0.1"}, {"type": "InternalIP", "address": address}]
    metadata = {"name": name, "labels": dict.fromkeys(labels, "")}
    return Node.from_dict({"metadata": metadata, "status": {"addresses": addresses}})


def test_a_node_gets_its_address_and_name() -> None:
    assert serving_names(node("node-1", "10.0.0.21"), "10.0.0.21", API_NAMES) == ["10.0.0.21", "node-1"]


@pytest.mark.parametrize("name", ["kubernetes", "api.example.com", "control-1", "webhook.team.svc", "10.0.0.99"])
def test_a_name_that_belongs_to_something_else_is_left_out(name: str) -> None:
    assert serving_names(node(name, "10.0.0.21"), "10.0.0.21", API_NAMES) == ["10.0.0.21"]


def test_another_hosts_address_is_refused() -> None:
    with pytest.raises(ApiError, match=r"connects from 10\.0\.0\.21"):
        serving_names(node("node-1", "10.0.0.22"), "10.0.0.21", API_NAMES)


def test_only_a_control_host_gets_an_address_of_the_api() -> None:
    with pytest.raises(ApiError, match="also an address of the API"):
        serving_names(node("node-1", "10.0.0.11"), "10.0.0.11", API_NAMES)
    control_host = node("control-1", "10.0.0.11", CONTROL_PLANE_LABEL)
    assert serving_names(control_host, "127.0.0.1", API_NAMES) == ["10.0.0.11", "control-1"]


def test_a_node_without_an_address_gets_no_certificate() -> None:
    with pytest.raises(ApiError, match="has not reported its address"):
        serving_names(node("control-1", "", CONTROL_PLANE_LABEL), "10.0.0.11", API_NAMES)
