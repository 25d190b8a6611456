"""Which servers the registry client may use. tests/integration/api/test_image_failover.py has real members."""

from pathlib import Path

import pytest

from steersman.config import ClusterConfig
from steersman_common.clusterimages.failover import other_servers


@pytest.mark.parametrize(
    ("server", "others"),
    [
        ("", ["https://b:6443", "https://[fd00::3]:6443"]),
        ("https://b:443", ["https://a:443", "https://[fd00::3]:443"]),
        pytest.param("https://balancer:6443", [], id="a load balancer is not bypassed"),
    ],
)
def test_the_other_members_have_the_port_of_the_configured_one(server, others):
    cluster = ClusterConfig("c", ("a:7443", "b:7443", "[fd00::3]:7443"), Path("ca.crt"), None, None, server=server)
    assert other_servers(cluster) == others
