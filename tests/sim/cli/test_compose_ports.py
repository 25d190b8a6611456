"""Where a Compose service's published ports answer, on simulated machines."""

import asyncio
from types import SimpleNamespace

import pytest
import yaml

from steersman_cli.commands.apps.compose.ports import published_ports
from steersman_cli.compose.releases import _states
from steersman_common.network import nodebalancer
from tests.sim.cli.releases import Releases, plain, service
from tests.sim.cli.shop import start_unrecorded
from tests.sim.undo.world import manifest, simulated

PORTS = {"ports": [{"target": 80, "published": "8080"}]}
ADDRESSES = {f"node-{number}": f"192.168.0.{number}" for number in range(1, 5)}


async def machines(world, addresses=ADDRESSES):
    client = world.client()
    system = manifest("Namespace", "kube-system")
    system["metadata"]["annotations"] = {nodebalancer.ENABLED: "true"}
    await client.apply([system], check=True)
    for name, address in addresses.items():
        if name != "node-1":
            await world.cluster.nodes.add(name)
        status = {"addresses": [{"type": "InternalIP", "address": address}]}
        await client.patch("nodes", name, {"status": status}, subresource="status")
    await world.settle()
    return Releases(world)


async def nodes(releases):
    pods = await releases.pods()
    return sorted(pod["spec"]["nodeName"] for pod in pods if "deletionTimestamp" not in pod["metadata"])


async def printed(releases):
    await releases.world.settle()
    selection = SimpleNamespace(
        project_name="p", namespace="p", containers=lambda client: _states.containers(client, "p", "p")
    )
    return [port.address for port in await published_ports(selection, releases.client)]


async def policy(releases):
    return (await releases.client.get("services", "web-published", "p"))["spec"]["externalTrafficPolicy"]


async def up_as_0_9(releases, **services):
    conversion = releases.converted(services)[1]
    for document in conversion.documents:
        document["spec"].pop("externalTrafficPolicy", None)
    await start_unrecorded(releases.world, conversion)


@pytest.mark.parametrize("order", ["stop-first", "start-first"])
@pytest.mark.parametrize("replicas", [1, pytest.param(2, marks=pytest.mark.release)])
@simulated
async def test_a_service_keeps_its_addresses_through_releases_and_rollbacks(world, order, replicas):
    releases = await machines(world)

    def web(version):
        return service(version, order, {"replicas": replicas}, **PORTS)

    await releases.up(web=web(1))
    homes = await nodes(releases)
    assert len(set(homes)) == replicas
    for version in (2, "crash", 3):
        await (releases.refused if version == "crash" else releases.up)(web=web(version))
        assert await nodes(releases) == homes
        assert await printed(releases) == [f"{ADDRESSES[node]}:8080" for node in homes]
    await releases.roll_back()
    assert await nodes(releases) == homes


@pytest.mark.release
@simulated
async def test_a_service_fails_over_and_stays_on_its_new_node(world):
    releases = await machines(world)
    await releases.up(web=plain(1, **PORTS))
    (first,) = await nodes(releases)
    world.cluster.nodes.alive.remove(first)
    await asyncio.sleep(400)
    (second,) = await nodes(releases)
    assert second != first
    assert await printed(releases) == [f"{ADDRESSES[second]}:8080"]
    world.cluster.nodes.alive.add(first)
    await releases.client.patch("nodes", first, {"spec": {"taints": None}})
    await asyncio.sleep(30)
    await releases.up(web=plain(2, **PORTS))
    assert await nodes(releases) == [second]


@simulated
async def test_a_new_service_starts_on_the_node_that_clients_can_reach(world):
    releases = await machines(world, ADDRESSES | {"node-2": "198.51.100.2", "node-3": "198.51.100.3"})
    excluded = {"metadata": {"labels": {"node.kubernetes.io/exclude-from-external-load-balancers": ""}}}
    await releases.client.patch("nodes", "node-2", excluded)
    services = {name: plain(1, ports=[{"target": 80, "published": str(8080 + n)}]) for n, name in enumerate("abc")}
    await releases.up(**services)
    assert await nodes(releases) == ["node-3"] * 3


@simulated
async def test_up_refuses_to_close_a_port_and_prints_a_constraint_that_works(world):
    releases = await machines(world)
    await up_as_0_9(releases, web=plain(1, **PORTS))
    (home,) = await nodes(releases)
    revision = (await releases.client.get("deployments", "web", "p"))["metadata"]["resourceVersion"]
    any_node = {"placement": {"constraints": ["node.role == worker", "node.platform.os == linux"]}}
    said = await releases.refused(web=plain(1, deploy=any_node, **PORTS))
    closing = ", ".join(address for node, address in ADDRESSES.items() if node != home)
    assert f"service web would stop answering at {closing}." in said
    assert (await releases.client.get("deployments", "web", "p"))["metadata"]["resourceVersion"] == revision
    assert await releases.states() == {}

    constraint = yaml.safe_load(said.splitlines()[-1])
    await releases.refused(web=plain("crash", **constraint, **PORTS))
    assert await policy(releases) == "Cluster"
    await releases.up(web=plain(1, **constraint, **PORTS))
    assert await policy(releases) == "Local"
    assert await printed(releases) == [f"{ADDRESSES[home]}:8080"]
    await releases.roll_back(0)
    assert await policy(releases) == "Cluster"
    assert len(await printed(releases)) == len(ADDRESSES)


@simulated
async def test_a_renamed_service_does_not_close_its_port_unasked(world):
    releases = await machines(world)
    await up_as_0_9(releases, web=plain(1, **PORTS))
    assert "service site would stop answering" in await releases.refused(site=plain(1, **PORTS))


@simulated
async def test_the_constraint_names_a_node_at_which_the_port_answers(world):
    releases = await machines(world, {"node-1": ADDRESSES["node-1"], "node-2": "198.51.100.2"})
    await releases.client.patch("nodes", "node-2", {"spec": {"unschedulable": True}})
    await up_as_0_9(releases, web=plain(1, **PORTS))
    await releases.client.patch("nodes", "node-2", {"spec": {"unschedulable": False}})
    constraint = yaml.safe_load((await releases.refused(web=plain(1, **PORTS))).splitlines()[-1])
    await releases.up(web=plain(1, **constraint, **PORTS))
    assert await printed(releases) == ["198.51.100.2:8080"]


@simulated
async def test_a_single_server_needs_no_constraint(world):
    releases = await machines(world, {"node-1": ADDRESSES["node-1"]})
    await up_as_0_9(releases, web=plain(1, **PORTS))
    await releases.up(web=plain(1, **PORTS))
    assert await policy(releases) == "Local"


@simulated
async def test_dns_is_refused_while_an_agent_of_0_9_runs(world):
    releases = Releases(world)
    await releases.up(web=plain(1))
    status = {"nodeInfo": {"kubeletVersion": "v1.37.0+steersman.0.9.0"}}
    await releases.client.patch("nodes", "node-1", {"status": status}, subresource="status")
    assert "Upgrade node-1" in await releases.refused(web=plain(2, dns=["192.0.2.1"]))
    assert await releases.running() == {"web": "1"}
