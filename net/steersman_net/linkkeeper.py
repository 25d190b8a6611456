"""Keeps the host's links, addresses, routes and neighbours as `steersman_net.plan` computes them."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Collection, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import replace

from steersman_common.network.ipfamilies import IPV6, family_of
from steersman_common.process.logs import fields
from steersman_net import conflicts, metrics, policyrouting
from steersman_net.clusterstate import ClusterState
from steersman_net.diagnosis import Problem
from steersman_net.encryption.keeper import Encryption
from steersman_net.ipam import gateway
from steersman_net.kernel.links import Attachment, Gateway, NetworkError
from steersman_net.plan import (
    BRIDGE,
    BRIDGE_ROLE,
    TUNNELS,
    Address,
    Difference,
    Item,
    Items,
    Link,
    Neighbour,
    NeighbourProxy,
    Peer,
    Port,
    Route,
    RoutingRule,
    Underlay,
    Uplink,
    announced,
    desired,
    difference,
    mac_of,
    mtu_obstacle,
    peers_to_compare,
    pod_link,
    pod_mtu,
    pod_neighbours,
)
from steersman_net.running import NetworkResources
from steersman_net.services.announcements import Announcements
from steersman_net.services.neighbours import Segment, open_segment
from steersman_net.view import HostNetwork

log = logging.getLogger(__name__)

# One repair can undo another: a link that is set up again loses its neighbours. Further passes never help.
MAX_REPAIR_PASSES = 3


class LinkKeeper:
    """Tracks the attached pods and the routed peers, and changes the kernel in the links thread.

    The caller holds `PodNetwork`'s sync lock for `update_routes`, `repair` and `remove_all`. Pods' links and load
    balancer addresses change without that lock.
    """

    def __init__(
        self,
        host: HostNetwork,
        cluster: ClusterState,
        encryption: Encryption,
        resources: Callable[[], NetworkResources],
    ) -> None:
        self.host = host
        self.pod_cidr = ""
        self.attachments: dict[str, Attachment] = {}  # by link name
        self.routed: dict[str, Peer] = {}  # the peers that are configured in the kernel
        self.conflict: Problem | None = None  # with a foreign route, as of the last repair
        self.announcements = Announcements(self._take_address, self._release_address, self._open_segment)
        self._adopted: Mapping[str, Uplink] = {}
        self._announce_lock = asyncio.Lock()
        self._cluster = cluster
        self._encryption = encryption
        self._resources = resources
        self._retained: set[str] | None = None  # the link names from `retain`, or None until it is called
        self._changing: list[Attachment] = []
        self._detaching: list[Attachment] = []
        self._detach_lock = asyncio.Lock()

    def pod_gateway(self, underlay: Underlay) -> Gateway:
        """Return the gateway and MTU for this host's pods."""
        addresses = tuple(gateway(cidr) for _, cidr in self.host.stacks(self.pod_cidr))
        return Gateway(
            addresses,
            mac_of(addresses[0], BRIDGE_ROLE),
            pod_mtu(underlay, encrypted=self._encryption.own_keys is not None),
            self.host.loopback_balancer_cidr,
        )

    async def remove_all(self) -> None:
        """Remove all of our links and routes, including those of attached pods."""
        running = self._resources()
        await running.links_thread.run(self._remove_all, running)

    def _remove_all(self, running: NetworkResources) -> None:
        actual = running.links.read({})
        removable = [
            item for item in actual.values() if isinstance(item, Link | Port | Route | RoutingRule | NeighbourProxy)
        ]
        running.links.remove(sorted(removable, key=lambda item: isinstance(item, Link)))

    # --- pods ---

    @contextmanager
    def changing(self, attachment: Attachment) -> Iterator[None]:
        """Mark a pod that is being attached or detached. A repair may do that work first, but has then found no drift."""
        self._changing.append(attachment)
        try:
            yield
        finally:
            self._changing.remove(attachment)

    async def detach(self, running: NetworkResources, attachment: Attachment) -> None:
        """Remove a pod's link and neighbour entry.

        Concurrent calls are batched, because the kernel takes as long to delete one link as twenty.
        """
        if self._retained:
            self._retained.discard(pod_link(attachment.pod_uid))
        self._detaching.append(attachment)
        async with self._detach_lock:
            batch, self._detaching = self._detaching, []
            if batch:
                await running.links_thread.run(running.links.remove, _host_items(batch))

    def drop_unused_addresses(self) -> None:
        """Forget the pods' IPv6 addresses if the host can no longer use IPv6."""
        for name, attachment in self.attachments.items():
            if not all(map(self._is_usable, attachment.addresses)):
                self.attachments[name] = replace(attachment, addresses=attachment.addresses[:1])

    def _is_usable(self, address: str) -> bool:
        return family_of(address) in self._resources().links.families

    async def retain(self, pod_uids: Collection[str]) -> tuple[str, ...]:
        """Remove the links of all other pods, and return the names of the removed links."""
        live = {pod_link(uid) for uid in pod_uids}
        for name in [name for name in self.attachments if name not in live]:
            del self.attachments[name]
        running = self._resources()
        self._retained = live
        stale = await running.links_thread.run(self._reclaim, running)
        metrics.ATTACHED_PODS.set(len(self.attachments))
        if stale:
            log.info("removed the network interfaces of deleted pods %s", fields(links=len(stale)))
        return stale

    def _reclaim(self, running: NetworkResources) -> tuple[str, ...]:
        ports = [item for item in running.links.read({}).values() if isinstance(item, Port)]
        stale = [port for port in ports if not self._may_be_owned(port) and port.name not in self.attachments]
        running.links.remove(stale)
        return tuple(port.name for port in stale)

    def _may_be_owned(self, port: Port) -> bool:
        """Return whether a link may belong to a live pod that has not been reattached since the agent restarted."""
        return self._retained is None or port.name in self._retained

    # --- load balancer addresses ---

    async def adopt_addresses(self) -> None:
        """Keep the addresses that an earlier run assigned, until `announce` is called."""
        running = self._resources()
        async with self._announce_lock:
            claimed = await running.links_thread.run(self._read_balancer_addresses, running)
            self._adopted = await running.links_thread.run(running.links.uplinks, claimed, running.underlay.name)
            self.announcements.claimed |= claimed

    async def announce(self, *, recheck: bool = False) -> None:
        """Announce the addresses that are assigned to this node. `recheck` looks up their interfaces again."""
        async with self._announce_lock:
            running, uplinks = self._resources(), self.announcements.uplinks
            addresses = {ip for ips in self._cluster.balancers.values() for ip in ips if self._is_usable(ip)}
            if recheck or addresses != uplinks.keys():
                uplinks = await running.links_thread.run(running.links.uplinks, addresses, running.underlay.name)
            await self.announcements.follow(uplinks)

    async def _open_segment(self, uplink: Uplink) -> Segment:
        return await self._resources().links_thread.run(open_segment, uplink.name, uplink.family)

    def _announced(self, address: str) -> list[Item]:
        uplink = self.announcements.uplinks.get(address) or self._adopted.get(address)
        return announced(address, uplink.name if uplink else self._resources().underlay.name)

    def _read_balancer_addresses(self, running: NetworkResources) -> set[str]:
        reserved = {gateway(self.pod_cidr), self.host.dns_ip}
        listening = (item for item in running.links.read({}).values() if isinstance(item, Address) and item.listening)
        return {item.address for item in listening if item.link == BRIDGE and item.address not in reserved}

    async def _take_address(self, address: str) -> None:
        running = self._resources()
        change = Difference((), tuple(self._announced(address)))
        await running.links_thread.run(self._apply, running, change)

    async def _release_address(self, address: str) -> None:
        running = self._resources()
        await running.links_thread.run(running.links.remove, self._announced(address))

    # --- routes and drift ---

    async def update_routes(self) -> None:
        """Apply the changes of the peers since they were last routed. Only a conflict makes this read the kernel's state."""
        running, peers = self._resources(), self._encryption.routed(self._cluster.peers)
        if peers == self.routed:
            return
        before, after = peers_to_compare(self.host, self.pod_cidr, self.routed, peers)
        planned = self._plan(after)
        if self.conflict or conflicts.find(self.host, planned, running.links.routes.foreign_routes):
            running.settled = False  # these changes are no drift
            await running.links_thread.run(self._repair, running)
            return
        change = difference(planned, self._plan(before))
        await running.links_thread.run(self._apply, running, change)
        self.routed = peers

    async def repair(self, running: NetworkResources) -> int:
        """Compare the kernel's state with the plan and fix it. Return the number of changed items."""
        obstacle = mtu_obstacle(running.underlay, encrypted=self._encryption.own_keys is not None)
        if obstacle and IPV6 in running.links.families:
            raise NetworkError(obstacle)
        return await running.links_thread.run(self._repair, running)

    def _repair(self, running: NetworkResources) -> int:
        repaired, peers = 0, self._encryption.routed(self._cluster.peers)
        for _ in range(MAX_REPAIR_PASSES):
            planned = self._plan(peers)
            actual = running.links.read(planned)
            change = self._without_early_removals(difference(self._beside_others(running, planned, actual), actual))
            if not change:
                break
            self._apply(running, change)
            expected = {item.key for item in _host_items(tuple(self._changing))}
            drift = [item for item in (*change.remove, *change.add) if item.key not in expected]
            for item in drift:
                metrics.DRIFT_REPAIRED.labels(item.key[0]).inc()
            if drift and running.settled:
                log.info("restored network settings that were changed externally: %s", ", ".join(map(str, drift[:5])))
            repaired += len(drift)
        running.settled, self.routed = True, peers
        return repaired

    def _beside_others(self, running: NetworkResources, planned: Items, actual: Items) -> Items:
        """Adjust the plan to the host's foreign routes and rules, and record a conflict."""
        routes = running.links.routes
        found = conflicts.find(self.host, planned, routes.foreign_routes)
        self.conflict = conflicts.problem(found, actual)
        rules = policyrouting.rules(self.host, self.pod_cidr, routes.foreign_rules)
        return conflicts.without_conflicts(planned, found, routes.foreign_routes, actual) | rules

    def _without_early_removals(self, change: Difference) -> Difference:
        """Leave out the removal of an earlier run's items that may still be needed.

        These are pods' links and neighbours until `retain` is called, and routes to other nodes until the first view.
        """
        awaiting_pods = self._retained is None or any(name not in self.attachments for name in self._retained)
        removed = tuple(
            item
            for item in change.remove
            if not (isinstance(item, Port) and self._may_be_owned(item))
            and not (isinstance(item, Neighbour) and item.link == BRIDGE and awaiting_pods)
            and not (item.link in TUNNELS and not isinstance(item, Link) and not self._cluster.informed)
        )
        return Difference(removed, change.add)

    def _plan(self, peers: Mapping[str, Peer]) -> Items:
        pods = {attachment.pod_uid: attachment.addresses for attachment in list(self.attachments.values())}
        underlay, claimed = self._resources().underlay, filter(self._is_usable, tuple(self.announcements.claimed))
        items = desired(self.host, self.pod_cidr, underlay, peers, pods, self._encryption.own_keys)
        return items | {item.key: item for address in claimed for item in self._announced(address)}

    def _apply(self, running: NetworkResources, change: Difference) -> None:
        running.links.remove(change.remove)
        gateway = self.pod_gateway(running.underlay)
        for item in change.add:
            running.links.add(item, self.attachments, gateway)


def _host_items(attachments: Collection[Attachment]) -> list[Item]:
    """Return the neighbour entries and links that these pods have on the host."""
    items: list[Item] = [neighbour for pod in attachments for neighbour in pod_neighbours(pod.addresses)]
    return items + [Port(pod_link(pod.pod_uid)) for pod in attachments]
