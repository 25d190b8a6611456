from __future__ import annotations

import pytest

from steersman_lab.topology import MACHINE_ADDRESS
from steersman_lab.uplink import httpproxy as proxy


@pytest.mark.parametrize(
    ("outside", "inside"),
    [
        ("http://proxy.corp:3128", "http://proxy.corp:3128"),
        ("proxy.corp:3128", "http://proxy.corp:3128"),
        ("http://127.0.0.1:7890/", f"http://{MACHINE_ADDRESS}:7890/"),
        ("localhost:3128", f"http://{MACHINE_ADDRESS}:3128"),
        ("http://me:p%40ss@[::1]:3128", f"http://me:p%40ss@{MACHINE_ADDRESS}:3128"),
        ("http://localhost:port", "http://localhost:port"),
    ],
)
def test_a_proxy_on_the_machines_loopback_gets_the_machines_address(outside: str, inside: str) -> None:
    variables = proxy.variables({"HTTPS_PROXY": outside})
    assert variables["https_proxy"] == variables["HTTPS_PROXY"] == inside
    assert "http_proxy" not in variables


def test_the_lab_itself_is_reached_without_the_proxy() -> None:
    exceptions = proxy.variables({"http_proxy": "p:1", "NO_PROXY": ".corp, localhost"})["no_proxy"].split(",")
    assert exceptions[:2] == [".corp", "localhost"]
    assert {"172.29.0.0/24", "10.96.0.1", ".svc"} <= set(exceptions)


@pytest.mark.parametrize(
    "environment", [{}, {"no_proxy": "a"}, {"http_proxy": ""}, {"http_proxy": "p", "no_proxy": "*"}]
)
def test_without_a_proxy_there_are_no_variables(environment: dict[str, str]) -> None:
    assert proxy.variables(environment) == {}
