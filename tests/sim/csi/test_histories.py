"""Generated histories of CSI volumes under failure.

Pods, claims and volumes come and go, while every call of the driver may fail, hang, answer late, or end with the driver
or the agent. Agents also restart between calls, nodes reboot or are lost, and the leader changes. After every step,
each running pod has its own disks mounted, and the driver has seen no call out of order. When the faults stop, pods
start, expansions finish or say why they cannot, and deleting everything leaves nothing behind.

The histories have no threads, no scheduler, and no node that keeps running while it is cut off. A write reaches the
controllers' caches before the next step, and a controller's round is one step, except while pods are replaced during a
detach.
"""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from steersman import quantity
from steersman.types import Node, Pod
from steersman.types.storage import PersistentVolumeClaim
from steersman_common.pods.references import claim_name, claim_names
from tests.sim.csi.cluster import Cluster, Step, running
from tests.sim.csi.driver import LARGEST_GIB, Fault
from tests.sim.csi.user import User
from tests.support import depth

SEEDS = depth.seeds(300)
ROUNDS = 30
MAX_SETTLING_ROUNDS = 40
QUIET_ROUNDS = 3  # rounds without a write, in which an agent registers its driver, calls it and reports
LEFTOVERS = ("csi/*", "kubelet/pods/*/volumes/*", "kubelet/**/globalmount", "kubelet/**/volumeDevices/*/*")


class History:
    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        self.client = cluster.client
        self.storage = cluster.storage
        self.user = User(cluster)

    async def take(self, step: Step) -> None:
        await self.cluster.take(step)
        assert not self.storage.violations
        assert not list(self._wrong_mounts())

    def _wrong_mounts(self) -> Iterator[str]:
        """Yield the paths at which a running pod would write to something other than its disk, and so lose data."""
        for agent in self.cluster.agents:
            for uid, paths in agent.containers.items():
                pod = agent.pods[uid]
                for volume in pod.spec.volumes:
                    mounted = agent.plugin.mounts.get(str(paths[volume.name]))
                    claim = self.user.claims.get(claim_name(pod.name, volume))
                    if mounted is None or (claim is not None and mounted != claim.handle):
                        yield f"{pod.name} has {mounted} as its volume {volume.name}"

    async def run_with_faults(self) -> None:
        """In each round something happens from outside, and most of the components take a step, in any order."""
        user, draw = self.user, self.cluster.draw
        await user.install_driver()
        for _ in range(3):
            await user.create_disk()
        weights: dict[Step, float] = {
            user.create_pod: 7,
            user.add_replica: 4,
            user.delete_pod: 6,
            user.expand_claim: 4,
            user.create_disk: 0.5,
            user.delete_claim: 0.5,
            user.delete_volume: 0.5,
            self.cluster.change_leader: 0.5,
            self.cluster.lose_or_return_node: 1,
        }
        for agent in self.cluster.agents:
            weights |= {agent.restart: 1, agent.reboot: 0.5}
        for _ in range(ROUNDS):
            steps = [step for step in self.cluster.steps() if draw.random() < 0.8]
            if draw.random() < 0.5:
                draw.shuffle(steps)
            (event,) = draw.choices(list(weights), list(weights.values()))
            is_about_nodes = event == self.cluster.lose_or_return_node  # it changes who can take steps
            steps.insert(len(steps) if is_about_nodes else draw.randint(0, len(steps)), event)
            for step in steps:
                await self.take(step)
        await self.cluster.return_nodes()

    async def settle(self) -> None:
        """Let all components work without random faults, until nothing is written any more."""
        self.storage.fault_rate = 0.0
        self.storage.log.append("the cluster settles")
        quiet = 0
        for _ in range(MAX_SETTLING_ROUNDS):
            revision = self.cluster.plane.store.revision
            for step in self.cluster.steps():
                await self.take(step)
            quiet = quiet + 1 if self.cluster.plane.store.revision == revision else 0
            if quiet == QUIET_ROUNDS:
                return
        pytest.fail("the components keep writing")

    async def check_pods_run(self) -> None:
        """A pod may wait only for a claim that is gone, or for an exclusive disk that a pod on another node wants."""
        pods = await self.client.list(Pod, "default")
        bound = {claim.name for claim in await self._claims() if claim.status.phase == "Bound"}
        for pod in pods:
            assert not pod.deleting, f"{pod.name} stays Terminating"
            elsewhere = [other for other in pods if other.spec.node_name != pod.spec.node_name]
            contested = self._handles(pod) & {handle for other in elsewhere for handle in self._handles(other)}
            is_blocked = self.storage.attaches and any(not self.storage.disks[name].is_shared for name in contested)
            is_running = any(pod.uid in agent.containers for agent in self.cluster.agents)
            assert is_running or is_blocked or not set(claim_names(pod)) <= bound, f"{pod.name} does not start"

    def _handles(self, pod: Pod) -> set[str]:
        return {self.user.claims[name].handle for name in claim_names(pod)}

    async def _claims(self) -> list[PersistentVolumeClaim]:
        return list(await self.client.list(PersistentVolumeClaim, "default"))

    async def check_expansions(self) -> None:
        """The claims of running pods have their requested size on every node, or show the driver's error."""
        for claim in await self._claims():
            wanted = self.user.claims[claim.name]
            disk = self.storage.disks[wanted.handle]
            nodes = [
                agent.name
                for agent in self.cluster.agents
                if any(claim.name in claim_names(agent.pods[uid]) for uid in agent.containers)
            ]
            if not nodes:
                continue
            capacity = claim.status.capacity["storage"]
            if disk.is_shared or len(nodes) == 1:  # without attaching, nothing keeps a pod from another node
                assert min(disk.sizes[node] for node in nodes) >= quantity.units(capacity), f"{claim.name} is too small"
            messages = {condition.type: condition.message for condition in claim.status.conditions}
            if wanted.requested_gib > LARGEST_GIB:
                assert "NodeResizeError" in messages, f"{claim.name} does not show that its expansion has failed"
            else:
                assert capacity == f"{wanted.requested_gib}Gi", f"{claim.name} is not expanded"
                assert not messages
                assert not claim.status.allocated_resource_statuses

    async def request_largest_size(self) -> None:
        """Expand every claim. For those that ask for too much, this is the recovery, for which new pods may wait."""
        for stored in await self._claims():  # also those that are being deleted, but still have pods
            claim = self.user.claims[stored.name]
            if claim.is_expandable and stored.status.phase == "Bound":
                await self.user.request(claim, LARGEST_GIB)

    async def replace_pods_during_a_detach(self) -> None:
        """Start the pods again on their nodes, between a decision of the controller to detach and its write."""
        ran = self._running_pods()
        async with self.cluster.stalled():
            await self.delete_pods()
        if self.cluster.draw.random() < 0.7:  # delay the second of a detach's two writes
            await self.take(self.cluster.reconcile)
        async with self.cluster.slow_round():
            await self._start_again(ran)
        await self.settle()

    def _running_pods(self) -> list[Pod]:
        return [agent.pods[uid] for agent in self.cluster.agents for uid in agent.containers]

    async def _start_again(self, pods: list[Pod]) -> None:
        for pod in pods:
            await self.user.copy_pod(pod, pod.spec.node_name)
        await self.settle()

    async def replace_pods_while_unstaging_fails(self) -> None:
        """Delete all pods, and start those that ran again on their nodes."""
        faults = (Fault.REFUSED, Fault.REFUSED_BUT_DONE, Fault.LOST_ANSWER, Fault.LATE)
        self.storage.broken = {"NodeUnstageVolume": self.cluster.draw.choice(faults)}
        ran = self._running_pods()
        await self.delete_pods()
        await self._start_again(ran)

    async def delete_pods(self) -> None:
        for pod in await self.client.list(Pod, "default"):
            await self.client.delete(Pod, pod.name, "default")
        await self.settle()
        assert not [pod.name for pod in await self.client.list(Pod, "default")], "pods stay Terminating"

    async def delete_claims_and_volumes(self) -> None:
        for claim in self.user.claims.values():
            for delete in self.cluster.draw.sample((self.user.delete_claim, self.user.delete_volume), 2):
                await delete(claim)
                await self.take(self.cluster.reconcile)
        await self.settle()
        if self.cluster.draw.random() < 0.3:
            await self.cluster.change_leader()
        self.storage.broken = {}
        await self.settle()

    async def check_nothing_is_left(self) -> None:
        for kind in ("volumeattachments", "persistentvolumes"):
            assert not await self.client.list(kind), f"{kind} are left"
        for claim in self.user.claims.values():
            disk = self.storage.disks[claim.handle]
            assert not disk.attached, f"{claim.handle} stays attached"
            assert disk.is_deleted == (claim.policy == "Delete"), f"{claim.handle} has the policy {claim.policy}"
        for agent in self.cluster.agents:
            assert (agent.plugin.mounts, agent.plugin.staged, agent.plugin.published) == ({}, {}, {})
            assert not (await self.client.get(Node, agent.name)).status.volumes_in_use
            leftovers = [path for pattern in LEFTOVERS for path in agent.root.glob(pattern)]
            assert not leftovers


@pytest.mark.sample(2)
@pytest.mark.parametrize("seed", SEEDS)
async def test_no_volume_leaks_stays_attached_or_loses_data(
    seed: int, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with running(seed, tmp_path, monkeypatch) as cluster:
        history = History(cluster)
        try:
            await history.run_with_faults()
            await history.settle()
            await history.check_expansions()
            await history.request_largest_size()
            await history.settle()
            await history.check_expansions()
            await history.check_pods_run()
            await history.replace_pods_during_a_detach()
            await history.check_pods_run()
            await history.replace_pods_while_unstaging_fails()
            await history.check_pods_run()
            await history.delete_pods()
            await history.delete_claims_and_volumes()
            await history.check_nothing_is_left()
        finally:
            print(*cluster.storage.log, sep="\n")
