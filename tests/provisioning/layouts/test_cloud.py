"""Two instances in a VPC with 1:1 NAT and no hairpin NAT, and a server elsewhere."""

from __future__ import annotations

import re

import pytest

from tests.e2e.raised import eventually
from tests.provisioning.layouts import recipes
from tests.provisioning.layouts.layout import FIRST_PORT, REMEDY_S, Layout
from tests.provisioning.plays import COMMAND_S

pytestmark = [pytest.mark.needs("wireguard"), pytest.mark.release, pytest.mark.timeout(3600)]
HOSTS = (1, 2)
ADDRESSES = {"172.31.0.10": "203.0.113.10", "172.31.0.11": "203.0.113.11"}


@pytest.fixture(scope="module")
def installed(layout: Layout) -> str:
    """What the recipe prints."""
    first, second, elsewhere = layout.hosts
    vpc = layout.internet.lan_behind_nat("172.31.0.1", "203.0.113.1", ADDRESSES)
    for host, address in zip((first, second), ADDRESSES, strict=True):
        layout.internet.connect(host, vpc, address)
    layout.internet.connect_public(elsewhere, "198.51.100.20")
    places = {"the first instance": [first], "the second instance": [second]}
    output = recipes.follow(layout, "A cloud with NAT", places)
    layout.entrances = list(ADDRESSES.values())
    layout.deploy(first, second)
    return output


def test_the_cluster_works_and_the_workstation_trusts_its_public_address(layout: Layout, installed: str) -> None:
    layout.await_working(COMMAND_S)
    assert re.search(rf"^{layout.hosts[1].name} +Ready", installed, re.MULTILINE)
    assert layout.published_addresses("ingress") == layout.published_addresses("service") == set(ADDRESSES.values())


@pytest.mark.usefixtures("installed")
def test_pods_reach_the_published_addresses_without_hairpin_nat(layout: Layout) -> None:
    urls = {}
    for address in ADDRESSES.values():
        for number, host in enumerate(layout.nodes):
            urls[f"{host.name}@{address}:80"] = f"--header Host:{host.name}.example http://{address}/file"
            urls[f"{host.name}@{address}:{FIRST_PORT + number}"] = f"http://{address}:{FIRST_PORT + number}/file"
    for client in layout.nodes:
        eventually(
            lambda client=client: not layout.failed_downloads(client, urls),
            f"the pod on {client.name} reaches the public addresses",
            within=REMEDY_S,
            every=2,
        )


@pytest.mark.usefixtures("installed")
def test_a_join_from_elsewhere_names_nat_and_the_command_that_turns_on_encryption(layout: Layout) -> None:
    """The guest's test continues with that command."""
    elsewhere = layout.hosts[2]
    done = layout.attempt(elsewhere, f"echo {layout.token()} | steer cluster join 203.0.113.10 --timeout 1m")
    assert done.returncode == 1
    assert "NAT" in done.stdout
    assert "steer cluster init --encrypt-pod-traffic" in done.stdout
    assert not layout.is_installed(elsewhere)
