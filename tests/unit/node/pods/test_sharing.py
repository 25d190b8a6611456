"""A client in the network of a VPN's pod never has a network while the VPN does not run."""

import json

import pytest

from steersman_common.pods.containeroptions import CONTAINER_OPTIONS
from steersman_node.pods.sharing import MISSING_OWNER_S

VPN = {"app": "vpn"}


@pytest.fixture
def start(node, pod):
    async def start(name, options, *, metadata=None, **spec):
        metadata = {"annotations": {CONTAINER_OPTIONS: json.dumps(options)}, **(metadata or {})}
        return await node.start(pod(name, metadata=metadata, containers=[{"name": name, "image": "busybox"}], **spec))

    return start


@pytest.fixture
def vpn(start):
    async def vpn(metadata=None, **spec):
        options = {"shares": ["network", "ipc", "pid"], "healthcheck": spec.pop("healthcheck", None)}
        return await start("vpn", options, metadata={"labels": VPN, **(metadata or {})}, **spec)

    return vpn


@pytest.fixture
def client(start):
    async def client(kind="network", *, healthy=False, **spec):
        return await start("client", {"joins": {kind: {"labels": VPN, "healthy": healthy}}, "noNetwork": True}, **spec)

    return client


def status(worker):
    return worker.status()["containerStatuses"][0]


async def spec_of(node, name):
    return node.runtime.specs[(await node.running(name)).id]


async def test_a_client_gets_only_the_network_and_the_resolver_of_its_owner(node, vpn, client):
    owner = await vpn()
    await client()
    own, owners = await spec_of(node, "client"), await spec_of(node, "vpn")
    assert (own.sandbox.netns, own.hostname) == (owners.sandbox.netns, "vpn")
    assert own.sandbox.ipcns != owners.sandbox.ipcns
    assert str(owner.directory() / "resolv.conf") in [mount.source for mount in own.mounts]
    assert list(node.network.attached) == [owner.pod.uid]


async def test_a_shared_ipc_namespace_includes_shared_memory(node, vpn, client):
    await vpn()
    await client("ipc")
    own, owners = (await spec_of(node, "client")).sandbox, (await spec_of(node, "vpn")).sandbox
    assert (own.ipcns, own.shm) == (owners.ipcns, owners.shm)


async def test_a_client_joins_the_pid_namespace_of_its_owners_container(node, vpn, client):
    await vpn()
    await client("pid")
    assert (await spec_of(node, "client")).pid_namespace_of == (await node.running("vpn")).id


async def test_a_client_waits_for_its_owner(node, vpn, client):
    worker = await client()
    assert "app=vpn, which is not running" in status(worker)["state"]["waiting"]["message"]
    await vpn()
    await node.time.advance(1)
    assert "running" in status(worker)["state"]


async def test_a_client_can_wait_until_its_owner_is_healthy(node, vpn, client):
    node.runtime.on_exec = lambda *_: (1, b"", b"")
    await vpn(healthcheck={"command": ["check"], "interval": 1})
    worker = await client(healthy=True)
    assert "waiting" in status(worker)["state"]
    node.runtime.on_exec = lambda *_: (0, b"", b"")
    await node.time.advance(2)
    assert "running" in status(worker)["state"]


@pytest.mark.parametrize("owner", [{"hostNetwork": True}, {"metadata": {"namespace": "other"}}])
async def test_the_hosts_network_and_pods_of_other_namespaces_cannot_be_joined(vpn, client, owner):
    await vpn(**owner)
    assert "waiting" in status(await client())["state"]


async def test_a_pod_that_does_not_share_cannot_be_joined(start, client):
    await start("vpn", {"shares": ["ipc"]}, metadata={"labels": VPN})
    assert "waiting" in status(await client())["state"]


async def test_the_network_is_detached_when_the_owner_exits(node, start, client):
    await start("vpn", {"shares": ["network"], "restart": "no"}, metadata={"labels": VPN})
    await client()
    await node.exit("vpn", 1)
    assert (node.network.attached, len(await node.runtime.sandboxes())) == ({}, 1)


async def test_a_client_is_restarted_to_join_its_owners_next_instance(node, vpn, client):
    owner, worker = await vpn(), await client()
    await node.exit("vpn", 1)
    await node.time.advance(30)
    assert status(worker)["restartCount"] == 1
    assert dict((await node.running("client")).labels) == {"joined-network": (await node.running("vpn")).id}
    assert list(node.network.attached) == [owner.pod.uid]


async def test_a_command_that_runs_once_is_not_repeated(node, vpn, client):
    await vpn()
    worker = await client(restartPolicy="Never")
    await node.exit("vpn", 1)
    await node.time.advance(30)
    assert status(worker)["restartCount"] == 0


async def test_a_restart_of_the_agent_restarts_nothing(node, vpn, client):
    await client()
    await vpn()
    workers = await node.restart()
    await node.time.advance(2 * MISSING_OWNER_S)
    assert [(status(worker)["restartCount"], status(worker)["ready"]) for worker in workers.values()] == [(0, True)] * 2


async def test_a_client_fails_after_its_owner_has_left_the_node(node, vpn, client):
    owner, worker = await vpn(), await client()
    owner.stop(0)
    await node.time.advance(MISSING_OWNER_S - 1)
    assert worker.status()["phase"] == "Running"
    await node.time.advance(30)
    assert (worker.status()["phase"], worker.status()["reason"]) == ("Failed", "SharedNamespaceLost")


async def test_after_a_reboot_a_client_does_not_trust_its_owners_checkpoint(node, vpn, client):
    node.runtime.on_exec = lambda *_: (0, b"", b"")
    await vpn(healthcheck={"command": ["check"], "interval": 1})
    uid = (await client(healthy=True)).pod.uid
    await node.time.advance(2)
    await node.kill()
    for container in await node.runtime.containers():
        await node.runtime.remove(container.id)
    node.runtime.on_exec = lambda *_: (1, b"", b"")
    workers = await node.restart()
    await node.time.advance(30)
    assert "not healthy" in status(workers[uid])["state"]["waiting"]["message"]
