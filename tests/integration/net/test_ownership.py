"""Our tables cannot be changed by other programs. These tests need Linux 6.9 and libnftables 1.1, as on Debian 13."""

from __future__ import annotations

import re
import subprocess
from contextlib import closing
from typing import Any

import pytest

from steersman_common.network.ipfamilies import FAMILIES, IPV6
from steersman_net.kernel import guards, ownership
from steersman_net.kernel.nft import Nftables
from steersman_net.kernel.ruleset import table_name
from steersman_net.kernel.tables import TableSyncer, rebuild_commands
from tests.integration.net.conftest import inside
from tests.integration.net.packets import answering
from tests.integration.net.policies import PolicedPods

TABLE = guards.unused_family(IPV6)


def nft(netns: str, command: str) -> str:
    return subprocess.run(
        ["ip", "netns", "exec", netns, "nft", command], check=True, capture_output=True, text=True
    ).stdout


def is_supported() -> bool:
    with closing(Nftables()) as library:
        return ownership.is_supported(library)


@pytest.fixture
def netns(bare_world: Any) -> str:
    name = bare_world.hosts[0].netns
    if not inside(name, is_supported):
        pytest.skip("this kernel or libnftables has no persistent owned tables")
    return name


async def test_flush_ruleset_leaves_networkpolicies_in_force(netns, world):
    cluster, host = PolicedPods(world), world.hosts[0]
    web, client = await cluster.pod("web", host), await cluster.pod("client", host)
    async with answering(world, web.netns, 8080, "web"):
        assert await cluster.reaches(client, web.address)
        await cluster.policy("deny")
        async with host.network._syncing:  # so that nothing is repaired
            nft(netns, "flush ruleset")
            assert not await cluster.reaches(client, web.address)
    tables = (*map(table_name, FAMILIES), guards.BRIDGE_TABLE)
    assert set(nft(netns, "list tables").splitlines()) == {f"table {name}" for name in tables}


@pytest.mark.parametrize("ip_family", ["dual"])
async def test_a_restart_keeps_the_rules_and_session_affinity(netns, world):
    cluster, host = PolicedPods(world), world.hosts[0]
    web, client = await cluster.pod("web", host), await cluster.pod("client", host)
    world.service("web", cluster.service_ip, 80, [web, client], 8080, sessionAffinity="ClientIP")
    world.service("open", "10.96.0.8", 80, [web], 8080, type="LoadBalancer", node_port=30080, balancer="192.0.2.9")
    await cluster.policy("ports", ingress=[{"ports": [{"port": "http"}, {"port": 1, "endPort": 9}]}])
    async with answering(world, web.netns, 8080, "web"), answering(world, client.netns, 8080, "client"):
        assert await cluster.reaches(client, cluster.service_ip, 80)

    def content() -> set[str]:
        return set(re.sub(r" # .*| expires \w+| packets \d+ bytes \d+", "", nft(netns, "list ruleset")).splitlines())

    before = content()
    assert any(f"elements = {{ {client.address}" in line for line in before)
    await host.network.stop()
    assert content() == before - {"\tflags owner,persist"} | {"\tflags persist"}
    host.network = host.make_network()
    await host.network.start(host.pod_cidr)
    await cluster.update(host)
    assert content() == before


@pytest.mark.parametrize("is_outdated", [False, True])
def test_an_agent_takes_over_an_orphaned_table(netns, is_outdated):
    nft(netns, "\n".join(rebuild_commands(TABLE, owned=True)))
    if is_outdated:
        nft(netns, f"add chain {TABLE.name} outdated")

    def run_agent() -> str:
        with closing(TableSyncer()) as syncer:
            syncer.sync([TABLE])
            return nft(netns, "list ruleset")

    listing = inside(netns, run_agent)
    assert "flags owner,persist" in listing
    assert "outdated" not in listing
