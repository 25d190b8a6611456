"""The choice of a member for requests to the REST port."""

import socket
from pathlib import Path

import pytest

from steersman.config import ClusterConfig
from steersman_common.transport.https import reachable_server

MEMBERS = ("127.0.0.2:7443", "127.0.0.3:7443", "127.0.0.4:7443")


@pytest.mark.parametrize(
    ("configured", "listening", "expected"),
    [
        ("127.0.0.2", "127.0.0.2", "127.0.0.2"),
        ("127.0.0.2", "127.0.0.4", "127.0.0.4"),
        ("127.0.0.3", "127.0.0.2", "127.0.0.2"),
        pytest.param("127.0.0.2", "127.0.0.9", "127.0.0.2", id="no member answers"),
        pytest.param("127.0.0.9", "127.0.0.3", "127.0.0.9", id="a load balancer is not bypassed"),
    ],
)
def test_another_member_stands_in_for_one_that_is_down(configured, listening, expected):
    with socket.create_server((listening, 0)) as listener:
        port = listener.getsockname()[1]
        cluster = ClusterConfig("c", MEMBERS, Path("ca.crt"), None, None, server=f"https://{configured}:{port}")
        assert reachable_server(cluster) == f"https://{expected}:{port}"
