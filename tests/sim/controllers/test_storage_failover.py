"""A storage driver can move a volume off a lost node, and nothing else does.

The driver is modelled on Longhorn: it deletes the attachment of a Terminating pod on a lost node, and once that is gone,
the pod. A node can write to a volume for as long as it has an attachment, because a silent node may still be running.
"""

from __future__ import annotations

import random

import pytest

from steersman.types import Node
from tests.sim.controllers.conftest import bring_back
from tests.sim.controllers.silences import SELECTOR, UNREACHABLE, start, undeleted, web
from tests.support import depth

OUT_OF_SERVICE = {"key": "node.kubernetes.io/out-of-service", "effect": "NoExecute"}


def disk(name="data", modes=("ReadWriteOnce",), driver="disks.example"):
    size = {"storage": "1Gi"}
    volume = {"capacity": size, "accessModes": list(modes), "csi": {"driver": driver, "volumeHandle": name}}
    claim = {"storageClassName": "", "volumeName": name, "accessModes": [modes[0]], "resources": {"requests": size}}
    return (
        {"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": name}, "spec": volume},
        {"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": name}, "spec": claim},
    )


def database(kind="StatefulSet", claims=("data",), **pod_spec):
    volumes = [{"name": name, "persistentVolumeClaim": {"claimName": name}} for name in claims]
    document = web("Recreate", volumes=volumes, **pod_spec) if claims else web(**pod_spec)
    template = document["spec"]["template"]
    if kind == "Pod":
        return {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "web"}, "spec": template["spec"]}
    if kind == "StatefulSet":
        return document | {"kind": kind, "spec": {"serviceName": "web", "selector": SELECTOR, "template": template}}
    return document


async def run(world, *documents):
    """Start one pod with its volumes mounted, and return it."""
    await start(world, *documents)
    await world.advance(2)  # the scheduler tries again after the claim is bound
    await report_mounts(world)
    (pod,) = world.ready()
    return pod


async def silence(world, *documents):
    pod = await run(world, *documents)
    world.nodes.alive.discard(pod.spec.node_name)
    return pod


def attachments(world):
    return world.controllers.caches["VolumeAttachment"].list()


def attached_nodes(world):
    return [attachment.spec.node_name for attachment in attachments(world)]


def is_lost(world, name):
    return world.controllers.caches["Node"].get("", name).condition("Ready").status == "Unknown"


async def report_mounts(world):
    """The nodes that are heard from list their attached volumes as in use, while they have pods."""
    for name in sorted(world.nodes.alive):
        is_mounted = name in attached_nodes(world) and any(pod.spec.node_name == name for pod in world.pods())
        status = {"volumesInUse": ["kubernetes.io/csi/disks.example^data"] if is_mounted else None}
        await world.client.patch(Node, name, {"status": status}, subresource="status")
    await world.fixpoint()


async def driver_step(world, removed):
    """Take the driver's next step, and add the UID of the object that it deletes to `removed`."""
    for pod in world.pods():
        if pod.deleting and is_lost(world, pod.spec.node_name):
            held = [attachment for attachment in attachments(world) if attachment.spec.node_name == pod.spec.node_name]
            removed.add(held[0].uid if held else pod.uid)
            if held:
                await world.client.delete("volumeattachments", held[0].name)
            else:
                await world.client.delete("pods", pod.name, grace=0)
            await world.fixpoint()
            return


@pytest.mark.sample(1)
@pytest.mark.parametrize("kind", ["StatefulSet", "Deployment"])
@pytest.mark.parametrize("grace_s", [0, 30])
async def test_time_makes_the_pod_terminating_and_only_the_driver_moves_its_volume(world, kind, grace_s):
    original = await silence(world, *disk(), database(kind, terminationGracePeriodSeconds=grace_s))
    await world.advance(305, step=20)
    assert undeleted(world) == {original.uid}
    await world.advance(20, step=10)
    assert original.uid not in undeleted(world)
    await world.advance(1000, step=100)
    assert original.uid in {pod.uid for pod in world.pods()}
    assert attached_nodes(world) == [original.spec.node_name]

    await driver_step(world, set())
    assert original.spec.node_name not in attached_nodes(world)
    await driver_step(world, set())
    (replacement,) = world.pods()
    assert attached_nodes(world) == [replacement.spec.node_name] != [original.spec.node_name]


async def test_the_pods_own_toleration_decides(world):
    await silence(world, *disk(), database(tolerations=[UNREACHABLE | {"tolerationSeconds": 5}]))
    await world.advance(17, step=1)
    assert not undeleted(world)


UNATTACHED = {
    "apiVersion": "storage.k8s.io/v1",
    "kind": "CSIDriver",
    "metadata": {"name": "nfs.example"},
    "spec": {"attachRequired": False},
}
STAYING = {
    "no claim": (database(claims=()),),
    "no controller": (*disk(), database("Pod")),
    "a claim without an attachment": (
        UNATTACHED,
        *disk(),
        *disk("files", driver="nfs.example"),
        database(claims=("data", "files")),
    ),
    "a volume that would be attached twice": (*disk(modes=("ReadWriteOnce", "ReadWriteMany")), database("Deployment")),
    "an unlimited toleration": (*disk(), database(tolerations=[UNREACHABLE])),
}


@pytest.mark.release
@pytest.mark.parametrize("name", STAYING)
async def test_other_pods_stay(world, name):
    original = await silence(world, *STAYING[name])
    await world.advance(400, step=20)
    assert undeleted(world) == {original.uid}


async def test_a_node_gets_its_attachment_back_only_when_it_returns(world):
    original = await silence(world, *disk(), database())
    await world.advance(20, step=5)
    await world.client.delete("volumeattachments", attachments(world)[0].name)
    await world.advance(20, step=5)
    assert attached_nodes(world) == []
    await bring_back(world, original.spec.node_name)
    assert attached_nodes(world) == [original.spec.node_name]


async def test_the_out_of_service_taint_moves_the_volume_of_a_terminating_pod(world):
    lost = (await silence(world, *disk(), database())).spec.node_name
    await world.advance(340, step=20)
    assert not undeleted(world)
    await world.client.patch(
        Node, lost, [{"op": "add", "path": "/spec/taints/-", "value": OUT_OF_SERVICE}], format="json"
    )
    await world.fixpoint()
    assert attached_nodes(world) == [world.ready()[0].spec.node_name] != [lost]


@pytest.mark.sample(1)
@pytest.mark.parametrize("seed", depth.seeds(6))
async def test_a_volume_never_has_two_writers(simulation, seed):
    """Nodes fall silent and return, for seconds or for many minutes, while the driver acts now and then."""
    rng = random.Random(seed)
    tolerations = rng.choice([[], [UNREACHABLE | {"tolerationSeconds": 5}]])
    grace_s = rng.choice([0, 30])
    workload = database(
        rng.choice(["StatefulSet", "Deployment"]), tolerations=tolerations, terminationGracePeriodSeconds=grace_s
    )
    if workload["kind"] == "Deployment":
        workload["spec"]["strategy"] = {"type": rng.choice(["Recreate", "RollingUpdate"])}
    async with simulation(seed) as world:
        world.shuffled = True
        await run(world, *disk(), workload)
        removed_by_driver = set()
        unused = set()  # the attachments that their node has reported as not mounted
        known = {}  # the node of each pod and attachment, by UID

        def one_writer():
            assert len(attachments(world)) <= 1
            for attachment in attachments(world):
                assert attachment.uid in known or not is_lost(world, attachment.spec.node_name)
            current = {obj.uid: obj.spec.node_name for obj in (*world.pods(), *attachments(world))}
            for uid in known.keys() - current.keys() - removed_by_driver:
                assert known[uid] in ("", *world.nodes.alive) or uid in unused, "removed without a confirmation"
            known.clear()
            known.update(current)

        world.invariants.append(one_writer)
        for _ in range(10):
            node = rng.choice([*attached_nodes(world) * 3, "node-1", "node-2", "node-3"])
            if node in world.nodes.alive:
                world.nodes.alive.discard(node)
            elif rng.random() < 0.5:
                await bring_back(world, node)
            await world.advance(20, step=10)
            await world.advance(rng.choice([0, 60, 400, 800]), step=200)
            for _ in range(rng.randint(0, 2)):
                await driver_step(world, removed_by_driver)
            await report_mounts(world)
            for attachment in attachments(world):
                if not world.controllers.caches["Node"].get("", attachment.spec.node_name).status.volumes_in_use:
                    unused.add(attachment.uid)
        await bring_back(world, "node-1", "node-2", "node-3")
        await world.advance(15, step=5)  # the scheduler's back-off
        await report_mounts(world)
        (pod,) = world.pods()
        assert attached_nodes(world) == [pod.spec.node_name]
