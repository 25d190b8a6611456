"""The simulated nodes of a test cluster.

Every Node is simulated, whoever created it, and the store alone says which ones are lost. Nodes send no heartbeats: a
live node counts as heard from just now, so neither a busy machine nor a debugger makes it NotReady.
"""

from __future__ import annotations

import asyncio
import copy
import itertools
import logging
from collections.abc import Awaitable, Callable
from contextlib import AbstractAsyncContextManager
from functools import partial
from ipaddress import ip_network
from typing import Any, Final

from steersman import ApiError, Cache
from steersman._testing.protocol import SIMULATE, Settings
from steersman.clock import rfc3339
from steersman.document import Document
from steersman.errors import bad_request
from steersman.types import Namespace, Node, core
from steersman_common.volumes.trash import ERASING, TrashedVolume
from steersman_common.wellknown import NOT_READY_TAINT
from steersman_control.api.context import ApiContext
from steersman_control.member.member import Member
from steersman_control.member.supervision import supervise
from steersman_control.registry.kinds.metrics import NODE_METRICS, POD_METRICS
from steersman_control.sessions.heartbeats import Heartbeats
from steersman_control.sessions.streams import Target
from steersman_control.simulation.kubelets import RETRY_S, Kubelets
from steersman_control.testcluster import nodestatus, rules, streams, usage
from steersman_control.testcluster.host import ALL_NAMESPACES, SteeredHost
from steersman_control.testcluster.setup import NODE_RANGE
from steersman_control.views.kinds import Pod

log = logging.getLogger(__name__)

POLL_S: Final = 0.002
LONG_AGO_S: Final = 3600.0  # the age of a lost node's last heartbeat
SYSTEM_POD: Final = {
    "apiVersion": "v1",
    "kind": "Pod",
    "metadata": {"name": "placeholder", "namespace": "kube-system", "labels": {"k8s-app": "placeholder"}},
    "spec": {"containers": [{"name": "pause", "image": "registry.k8s.io/pause:3.10"}]},
}


class SimulatedHeartbeats(Heartbeats):
    """Every node has just sent a heartbeat, unless a test has marked it as lost."""

    def __init__(self, context: ApiContext) -> None:
        super().__init__(context.clock)
        self._context = context

    def last(self, node_name: str) -> float | None:
        document = self._context.find("Node", "", node_name) if node_name else None
        if document is None:
            return None
        return self._clock.monotonic() - (LONG_AGO_S if nodestatus.is_lost(Node.from_dict(document)) else 0.0)

    @property
    def deaf(self) -> bool:
        return False


class Nodes:
    """Created before the member starts.

    Attributes:
        calls: The functions that a test can call, by name.
    """

    def __init__(self, member: Member, settings: Settings) -> None:
        self._settings = settings
        self._context = context = member.context
        self._client = member.agents_client
        self._host = SteeredHost(context)
        self._host.delays_probes = settings.probe_delays
        self._kubelets = Kubelets(context, member.agents_client, self._host)
        self._kubelets.detailed = True
        self._nodes = Cache(member.client, Node)
        self._trash = Cache(member.client, TrashedVolume)
        self._changed = asyncio.Event()
        self._rule_numbers = itertools.count(1)
        self._tasks: list[asyncio.Task[None]] = []
        for resource in (NODE_METRICS, POD_METRICS):
            context.virtuals[resource.prefix] = streams.NoMetrics()
        self.calls: dict[str, Callable[..., Awaitable[Any]]] = {
            "add_node": self.add_node,
            "add_rule": self.add_rule,
            "remove_rule": self.remove_rule,
            "print_log": self.print_log,
            "steer": self.steer,
            "begin_test": self.begin_test,
            "end_test": self.end_test,
            "take_unused_rules": self.take_unused_rules,
            "pods_note": self.pods_note,
        }

    def open_stream(self, target: Target, warn: Callable[[str, str], None]) -> streams.LogStream:
        """Serve a stream in the place of a node's agent."""
        return streams.open_stream(self._context, self._kubelets, warn, target)

    # --- life cycle ---

    async def start(self) -> None:
        """Return when the nodes are ready."""
        pods, namespaces = Cache(self._client, Pod), Cache(self._client, Namespace)
        self._kubelets.follow(pods)
        namespaces.subscribe(self._namespace_changed)
        self._nodes.subscribe(self._node_changed)
        self._trash.subscribe(lambda *_: self._changed.set())
        for name, part in (
            ("pods", pods.run),
            ("namespaces", namespaces.run),
            ("nodes", self._nodes.run),
            ("trash", self._trash.run),
            ("references", self._kubelets.follow_references),
            ("kubelets", self._kubelets.run),
            ("agents", self._keep_objects),
        ):
            self._tasks.append(asyncio.create_task(supervise(f"the simulation's {name}", part)))
        names = [await self.add_node("", {}, [], {}) for _ in range(self._settings.nodes)]
        while not all(map(self._is_schedulable, names)):
            await asyncio.sleep(POLL_S)
        if self._settings.system_pod:
            await self._run_system_pod(pods)

    def _is_schedulable(self, name: str) -> bool:
        node = self._nodes.get("", name)
        return node is not None and all(taint.key != NOT_READY_TAINT for taint in node.spec.taints)

    async def _run_system_pod(self, pods: Cache[Pod]) -> None:
        while self._context.find("ServiceAccount", "kube-system", "default") is None:
            await asyncio.sleep(POLL_S)
        created = Pod.from_dict(await self._client.create(SYSTEM_POD))
        while self._settings.nodes and not (pods.get(created.namespace, created.name) or created).ready:
            await asyncio.sleep(POLL_S)

    def paused(self) -> AbstractAsyncContextManager[None]:
        """Keep the nodes from writing."""
        return self._kubelets.acting

    def save(self) -> object:
        """Return what the nodes know apart from the store."""
        return copy.deepcopy((self._kubelets.placements, self._host.added))

    def restore(self, saved: Any) -> None:
        """Return to a result of `save`. The store has just been reset. This may be called twice for one reset."""
        placements, self._host.added = copy.deepcopy(saved)
        self._kubelets.restore(placements)

    # --- what agents write, besides their pods ---

    def _namespace_changed(self, old: Namespace | None, new: Namespace | None) -> None:
        if new is None:
            return
        if old is None or old.metadata.annotations.get(SIMULATE) != new.metadata.annotations.get(SIMULATE):
            self._host.expect_new_rules(old, new)
            self._kubelets.wake(new.name)

    def _node_changed(self, old: Node | None, new: Node | None) -> None:
        node = new or old
        assert node is not None
        if new is None or nodestatus.is_lost(new):
            self._kubelets.alive.discard(node.name)
        elif new.internal_ip and new.name not in self._kubelets.alive:
            self._kubelets.alive.add(new.name)
            self._kubelets.wake()
        self._changed.set()

    async def _keep_objects(self) -> None:
        """Report the status of new and returning nodes, and erase trashed volumes. Runs until cancelled."""
        while True:
            await self._changed.wait()
            self._changed.clear()
            writes = [
                partial(self._report, node.name)
                for node in self._nodes.list()
                if nodestatus.must_report(node) and not nodestatus.is_lost(node)
            ]
            writes += [partial(self._erase, volume) for volume in self._trash.list() if volume.state == ERASING]
            for write in writes:
                try:
                    async with self.paused():
                        await write()
                except ApiError as error:
                    if error.reason not in ("NotFound", "Conflict"):  # after these, the cache reports a change
                        log.warning("a simulated node cannot write, will retry: %s", error.message)
                        asyncio.get_running_loop().call_later(RETRY_S, self._changed.set)

    async def _report(self, name: str) -> None:
        stored = await self._client.get("nodes", name)
        node = self._completed(stored)
        if node["metadata"] != stored["metadata"]:
            node["metadata"] = (await self._client.update(node))["metadata"]
        await self._client.update(node, subresource="status")

    async def _erase(self, volume: TrashedVolume) -> None:
        metadata = {"resourceVersion": volume.metadata.resource_version, "finalizers": None}
        await self._client.patch(TrashedVolume, volume.name, {"metadata": metadata})

    def _completed(self, document: Document) -> Document:
        """Return a Node with its labels, its status and a free address."""
        taken = {Node.from_dict(node).internal_ip for node in self._context.objects("Node", "")}
        address = next((str(ip) for ip in ip_network(NODE_RANGE).hosts() if str(ip) not in taken), "")
        if not address:
            raise bad_request(f"all addresses for simulated nodes ({NODE_RANGE}) are in use: delete a node first")
        return nodestatus.completed(document, address, rfc3339(self._context.clock.now()))

    # --- the test's calls ---

    async def add_node(self, name: str, labels: dict[str, str], taints: list[Document], resources: Document) -> str:
        """Create a node, by default with the first free name, and return its name."""
        async with self.paused():
            names = (f"node-{number}" for number in itertools.count(1))
            name = name or next(free for free in names if self._context.find("Node", "", free) is None)
            document = {
                "apiVersion": "v1",
                "kind": "Node",
                "metadata": {"name": name, "labels": labels},
                "spec": {"taints": taints},
                "status": {"capacity": resources},
            }
            await self._client.create(self._completed(document))
        return name

    async def steer(self) -> None:
        """Do nothing. The SDK calls this first, to learn that the cluster is simulated."""

    async def add_rule(self, namespace: str, fields: Document, uid: str = "") -> int:
        """Add a rule for the pods of a namespace, and return its number. With `uid`, it lasts as long as that pod."""
        try:
            rule = rules.parse(fields)
        except ValueError as error:
            raise bad_request(f"invalid rule: {error}") from None
        number = next(self._rule_numbers)
        if uid:
            self._host.added.by_pod.setdefault(uid, []).append(rule)
        else:
            self._host.added.by_number[number] = (namespace, rule)
            scope = "all namespaces" if namespace == ALL_NAMESPACES else f"namespace {namespace}"
            self._host.usage.add_rule(number, rule, f"of `simulate_pods` for {scope}")
        await self._apply_rules()
        return number

    async def remove_rule(self, number: int) -> None:
        self._host.added.by_number.pop(number, None)  # a reset may have removed it
        await self._apply_rules()

    async def _apply_rules(self) -> None:
        self._kubelets.wake()
        await self._kubelets.act(*self._kubelets.due())

    async def print_log(self, namespace: str, name: str, container: str, text: str) -> None:
        placed = self._kubelets.placements.pods.get(f"{namespace}/{name}")
        simulated = placed.pod.containers.get(container) if placed is not None else None
        if simulated is None or not simulated.running:
            raise bad_request(f"container {container} of pod {name} is not running: give it a log with `simulate_pods`")
        simulated.runs[-1].print(text, self._context.clock.now())
        await self._kubelets.act()  # wakes those who follow the log

    async def begin_test(self) -> None:
        self._host.usage.begin_test()

    async def end_test(self) -> None:
        self._host.usage.end_test()

    async def take_unused_rules(self, of_test: bool) -> list[str]:
        return self._host.usage.take_unused_rules(of_test=of_test)

    async def pods_note(self) -> str:
        """Describe the pods that started during this test, and those that are still running."""
        pods = dict(self._host.usage.pods)
        for pod in map(core.Pod.from_dict, self._context.objects("Pod", "")):
            namespace = Namespace.from_dict(self._context.find("Namespace", "", pod.namespace) or {})
            if pod.status.phase == "Running" and not pod.deleting and not namespace.deleting:
                pods[pod.key] = self._host.never_finishes(pod)
            elif pod.finished and pod.key in pods:
                pods[pod.key] = False
        pods.pop("kube-system/placeholder", None)
        return usage.pods_note(pods, streams.HOW_TO_SWITCH)
