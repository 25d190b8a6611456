"""One host's pod network: applies the desired state to the kernel and keeps it there.

The desired state is data on the event loop (peers, attached pods, Services' rules); two threads apply it, one for links
and routes, one for nftables. Each change computes its difference in memory and sends just that. Beside them a watch
looks for drift: on a hint from the kernel, and every half minute without one, what is there is read, compared with what
should be, and repaired.

Failure: a step that the kernel refuses raises NetworkError to the caller and is tried again by the next sync or
rescan. After a restart of the agent `start` finds what the last run left and keeps what fits; links of pods stay as they
are until `retain` has said which pods are alive, routes and rules until the first view has come.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Collection, Iterable, Mapping
from contextlib import suppress
from dataclasses import replace

from net import metrics
from net.diagnosis import HOOKS, Problem, diagnose
from net.dns.control import Names
from net.dns.nameserver import Nameserver
from net.dns.records import entry_of
from net.encryption.keeper import Encryption, EncryptionStatus
from net.firewall.keeper import Firewall
from net.firewall.marks import Openings
from net.ipam import gateway
from net.kernel import conntrack, sources
from net.kernel.links import Attachment, Gateway, NetworkError
from net.kernel.mesh import OWNER, arrivals
from net.kernel.nft import NftError
from net.kernel.ruleset import NO_RULES, Change, Rules, RuleTable
from net.networkpolicies import NetworkPolicies
from net.plan import (
    BRIDGE,
    BRIDGE_ROLE,
    POD_ROLE,
    TUNNELS,
    Address,
    Difference,
    Item,
    Items,
    Link,
    Neighbour,
    Peer,
    Port,
    Route,
    Underlay,
    desired,
    difference,
    mac_of,
    peer_of,
    peers_to_compare,
    pod_link,
    pod_mtu,
)
from net.running import NetworkResources
from net.selftest import peers_to_test
from net.services import iptables, ipvs
from net.services.announcements import Announcements, open_socket
from net.services.endpointslicecache import EndpointSliceCache
from net.services.healthcheck import HealthCheck, check_of
from net.services.modes import ServiceProxy
from net.services.rules import balancer_addresses, host_port_rules
from net.view import HostNetwork, NetworkView, OpenPort, PolicyView, Protection
from steersman.clock import Clock
from steersman.types import Node
from steersman.types.core import ContainerPort
from steersman_common.annotations import ANNOUNCED_BY
from steersman_common.labels import ZONE_LABEL
from steersman_common.logs import fields

log = logging.getLogger(__name__)

MAX_REPAIR_PASSES = 3  # a repair may undo another (a link that is set up again loses its neighbours); more never helps


class PodNetwork:
    """The pod network of one host. All methods are idempotent, and safe to call at the same time from one event loop."""

    def __init__(self, host: HostNetwork, clock: Clock) -> None:
        self.host = host
        self._clock = clock
        self._pod_cidr = ""
        self._applied_cidrs: tuple[str, ...] | None = host.added_cidrs  # None after a failure
        self._attachments: dict[str, Attachment] = {}  # by link name
        self._reaping: list[Attachment] = []
        self._retained: set[str] | None = None  # link names given to `retain`; None before
        self._nodes: dict[str, Node] = {}
        self._peers: dict[str, Peer] = {}
        self._routed: dict[str, Peer] = {}  # the peers that are configured in the kernel
        self._protection = Protection()
        self._sources: tuple[frozenset[str], tuple[str, ...]] | None = None  # nodes and ranges, as in the rules
        self._encryption = Encryption(host, clock)
        self._slices = EndpointSliceCache()
        self._services = RuleTable()
        self._policies = NetworkPolicies()
        self._proxy = ServiceProxy(host)
        self._zone_name = ""
        self._rules_doubtful = False
        self._health_checks: dict[str, HealthCheck] = {}  # by Service
        self._balancers: dict[str, list[str]] = {}  # addresses that this host announces, by Service
        self._announcements = Announcements(self._take_address, self._release_address)
        self._view = NetworkView()
        self._namespaces: frozenset[str] | None = None
        self._informed = False  # whether a view was ever given
        self._life = asyncio.Lock()  # start, stop
        self._syncing = asyncio.Lock()
        self._reap = asyncio.Lock()
        self._running: NetworkResources | None = None

    # --- life -----------------------------------------------------------------------------------------------------

    async def start(self, pod_cidr: str) -> None:
        """Set up bridge, tunnel, sysctls, service table and DNS, keeping what fits of what is there; watch for drift.

        Calling it again with the same range does nothing.

        Raises:
            NetworkError: a step was refused, or this host already serves another range with pods attached.
        """
        async with self._life:
            if self._running and pod_cidr == self._pod_cidr:
                return
            if self._running and self._attachments:
                raise NetworkError(
                    f"this node uses the pod CIDR {self._pod_cidr} and has {len(self._attachments)} pods "
                    f"attached: drain it before changing the CIDR to {pod_cidr}"
                )
            if self._running:
                await self._halt()
            self._pod_cidr = pod_cidr
            running = NetworkResources(self.host)
            try:
                await running.open(self.host, pod_cidr)
                self._running = running
                async with self._syncing:
                    changed = self._take_in(self._view)
                    await running.links_thread.run(self._encryption.update, self._protection, None)
                    self._services.apply(self._source_rules())
                    await self._proxy.start(running.links_thread, pod_cidr)
                    everything = changed | set(self._slices.services)
                    self._services.apply(await self._proxy.rules(everything, self._slices, self._zone_name))
                    self._services.apply(self._policies.update(self._view.policies))
                    self._rules_doubtful = True
                held = await running.links_thread.run(self._addresses_of_balancers, running)
                self._announcements.open(await running.links_thread.run(open_socket, running.underlay.name), held)
                await self._check_links()
                with suppress(NetworkError, OSError):  # the self-test tries again, and reports it
                    await running.links_thread.run(running.self_test.attach, self._gateway(running.underlay))
                async with self._syncing:
                    if self._informed or not await running.rules_thread.run(running.syncer.exists):
                        await self._commit(())
                    if self._informed:
                        await self._proxy.commit(running.rules_thread)
                self._update_firewall()
                await running.watch(self.repair)
                if self.host.dns_ip:
                    running.dns = Nameserver(self.host, self._all_names)
                    await running.dns.start(running.links_thread)
            except BaseException:
                self._running = None
                await self._announcements.close()
                await running.close()
                raise
            log.info("pod network started %s", fields(range=pod_cidr, underlay=running.underlay.name))

    async def set_added_cidrs(self, cidrs: tuple[str, ...]) -> None:
        """Treat these ranges as pods too, or keep them for `start`. Pods and their connections are not affected.

        Raises:
            NetworkError: the kernel refused; the next call tries again.
        """
        async with self._life, self._syncing:
            if cidrs == self._applied_cidrs:
                return
            self._applied_cidrs = None
            self.host = self._proxy.host = replace(self.host, added_cidrs=cidrs)
            if self._running is not None:
                await self._follow_host(self._running)
            self._applied_cidrs = cidrs

    async def _follow_host(self, running: NetworkResources) -> None:
        """Update everything that depends on the pod ranges."""
        running.syncer.host = self.host
        self._services.apply(await self._proxy.rules(self._slices.services, self._slices, self._zone_name))
        self._rules_doubtful = True
        if self._informed:  # otherwise the first view writes everything
            await self._commit(())
            await self._proxy.commit(running.rules_thread)
        running.settled = False  # these changes are no drift
        await running.links_thread.run(self._repair_links, running)
        outdated, running.firewall = running.firewall, Firewall(self.host, self._pod_cidr, running.underlay.name)
        await outdated.close()
        self._update_firewall()
        if running.dns is not None:  # the old process answers until its successor is ready
            await running.dns.stop(leave=True)
            running.dns = Nameserver(self.host, self._all_names)
            await running.dns.start(running.links_thread)

    async def stop(self, *, leave_pods: bool = True) -> None:
        """Stop watching.

        `leave_pods` keeps links, rules and the DNS server, as an agent that restarts wants; without, every link, route
        and rule of ours goes, also those of attached pods.
        """
        async with self._life:
            running = self._running
            if running is None:
                return
            await running.quiet(leave_dns=leave_pods)
            if not leave_pods:
                async with self._syncing:
                    with suppress(NftError):
                        await running.firewall.remove()
                        await running.rules_thread.run(running.syncer.remove)
                        await running.rules_thread.run(iptables.remove)
                        await running.rules_thread.run(ipvs.remove, self.host.service_cidr)
                    await running.links_thread.run(self._remove_all, running)
                self._attachments.clear()
                metrics.ATTACHED_PODS.set(0)
            await self._halt()

    async def _halt(self) -> None:
        self._proxy.stop()
        await self._announcements.close()
        running, self._running = self._running, None
        self._routed = {}
        if running:
            await running.close()

    def _remove_all(self, running: NetworkResources) -> None:
        there = running.links.read({})
        ours = [item for item in there.values() if isinstance(item, Link | Port | Route)]
        running.links.remove(sorted(ours, key=lambda item: isinstance(item, Link)))

    def _require_resources(self) -> NetworkResources:
        if self._running is None:
            raise NetworkError("the pod network is not started")
        return self._running

    # --- pods -----------------------------------------------------------------------------------------------------

    async def attach(self, pod_uid: str, netns_path: str, ip: str, ports: Iterable[ContainerPort] = ()) -> None:
        """Give the network namespace at `netns_path` loopback, `eth0` with `ip`/32 and a default route by the bridge.

        The host ports among `ports` are forwarded to the pod.

        Raises:
            NetworkError: the namespace is gone, or a step was refused; nothing is left half done.
        """
        running = self._require_resources()
        began = self._clock.monotonic()
        attachment = Attachment(pod_uid, netns_path, ip)
        name = pod_link(pod_uid)
        # Recorded first: a rescan in between then completes it and does not take it for a stale link.
        self._attachments[name] = attachment
        try:
            await self._publish(lambda: self._policies.attach(pod_uid, ip))  # before it can send or receive anything
            await running.links_thread.run(running.links.attach, attachment, self._gateway(running.underlay))
        except NetworkError:
            if self._attachments.get(name) is attachment:
                del self._attachments[name]
                await self._publish(lambda: self._policies.detach(pod_uid))
            raise
        if (rules := host_port_rules(pod_uid, ip, ports)) != NO_RULES:
            await self._publish(lambda: {_host_ports(pod_uid): rules})
        metrics.ATTACH_SECONDS.observe(self._clock.monotonic() - began)
        metrics.ATTACHED_PODS.set(len(self._attachments))

    async def apply_policies(self, policies: PolicyView) -> None:
        """Apply NetworkPolicies alone, before a pod that they select is attached.

        Raises:
            NetworkError: the kernel refused.
        """
        await self._publish(lambda: self._policies.update(policies))

    async def _publish(self, changed: Callable[[], Mapping[str, Rules]]) -> None:
        """Change pods' rules; they are computed while no other change is in progress."""
        async with self._syncing:
            change = self._services.apply(changed())
            known = self._informed or not self._rules_doubtful  # otherwise the first view writes everything
            if change.commands and known:
                await self._commit(change.commands)
            await self._forget(change)

    async def detach(self, pod_uid: str) -> None:
        """Remove the pod's link and what the host knows of it; a pod that was never attached is no error.

        Calls that wait together are served together: the kernel takes as long to delete one link as twenty.
        """
        running = self._require_resources()
        began = self._clock.monotonic()
        name = pod_link(pod_uid)
        known = self._attachments.pop(name, None)
        if _host_ports(pod_uid) in self._services:
            await self._publish(lambda: {_host_ports(pod_uid): NO_RULES})
        if self._retained:
            self._retained.discard(name)
        self._reaping.append(known or Attachment(pod_uid, "", ""))
        async with self._reap:
            batch, self._reaping = self._reaping, []
            if batch:
                await running.links_thread.run(running.links.remove, _traces(batch))
        await self._publish(lambda: self._policies.detach(pod_uid))
        metrics.DETACH_SECONDS.observe(self._clock.monotonic() - began)
        metrics.ATTACHED_PODS.set(len(self._attachments))

    async def retain(self, pod_uids: Collection[str]) -> tuple[str, ...]:
        """Detach every pod but these, also those attached before the agent restarted; return the removed links' names.

        Until it is called, links of pods that an earlier run attached are left as they are.
        """
        live = {pod_link(uid) for uid in pod_uids}
        for name in [name for name in self._attachments if name not in live]:
            del self._attachments[name]
        running = self._require_resources()
        self._retained = live
        stale = await running.links_thread.run(self._reclaim, running)
        metrics.ATTACHED_PODS.set(len(self._attachments))
        if stale:
            log.info("removed the network interfaces of deleted pods %s", fields(links=len(stale)))
        return stale

    def _reclaim(self, running: NetworkResources) -> tuple[str, ...]:
        ports = [item for item in running.links.read({}).values() if isinstance(item, Port)]
        stale = [port for port in ports if not self._may_be_owned(port) and port.name not in self._attachments]
        running.links.remove(stale)
        return tuple(port.name for port in stale)

    def _may_be_owned(self, port: Port) -> bool:
        """Whether a link belongs to a pod of an earlier run that is, or may be, alive and not attached again yet."""
        return self._retained is None or port.name in self._retained

    def _gateway(self, underlay: Underlay) -> Gateway:
        address = gateway(self._pod_cidr)
        return Gateway(address, mac_of(address, BRIDGE_ROLE), pod_mtu(underlay, encrypted=self._encrypted))

    # --- the cluster ------------------------------------------------------------------------------------------------

    async def sync(self, view: NetworkView) -> None:
        """Make routes, tunnels, service rules and DNS follow the view; costs in proportion to what changed.

        Before `start`, the view is kept for it.

        Raises:
            NetworkError: the kernel refused; the next sync tries again.
        """
        self._view, self._informed = view, True
        async with self._syncing:
            if self._running is None:
                return
            began = self._clock.monotonic()
            changed = self._take_in(self._view)
            rules = await self._proxy.rules(changed, self._slices, self._zone_name)
            if bool(self._proxy.mesh) != (OWNER in self._services):
                rules[OWNER] = arrivals(gateway(self._pod_cidr)) if self._proxy.mesh else NO_RULES
            rules |= self._policies.update(self._view.policies) | self._source_rules()
            if rules or self._rules_doubtful:
                change = self._services.apply(rules)
                if change.commands or self._rules_doubtful:
                    await self._commit(change.commands)
                    metrics.SYNC_SECONDS.observe(self._clock.monotonic() - began)
                await self._proxy.commit(self._running.rules_thread)
                await self._forget(change)
            if self._policies.needs_review:
                self._policies.needs_review = False
                self._running.review_soon(self._policies)
            await self._update_routes()
            self._update_firewall()
        await self._announcements.follow({one for held in self._balancers.values() for one in held})

    def _update_firewall(self) -> None:
        if self._informed:
            nodes = frozenset(peer.address for peer in self._peers.values()) - {self.host.host_ip}
            health_checks = {OpenPort("TCP", check.port) for check in self._health_checks.values()}
            openings = Openings(nodes, self._view.proxy_ports | health_checks, self._encrypted)
            self._require_resources().firewall.update(openings)

    def _take_in(self, view: NetworkView) -> set[str]:
        """Update what is known of the cluster; return the keys of the Services that changed."""
        for name, node in view.nodes.items():
            if self._nodes.get(name) is not node:
                self._nodes[name] = node
                if peer := peer_of(node):
                    self._peers[name] = peer
                else:
                    self._peers.pop(name, None)
        for name in [name for name in self._nodes if name not in view.nodes]:
            del self._nodes[name]
            self._peers.pop(name, None)
        changed = self._slices.update(view)
        own = view.nodes.get(self.host.node_name)
        zone = own.metadata.labels.get(ZONE_LABEL, "") if own is not None else self._zone_name
        if zone != self._zone_name:
            self._zone_name, changed = zone, changed | self._slices.services.keys()
        before, self._proxy.mesh = self._proxy.mesh, view.mesh
        changed |= {key for key in before.keys() | view.mesh.keys() if before.get(key) != view.mesh.get(key)}
        served, self._proxy.node_endpoints = self._proxy.node_endpoints, view.node_endpoints
        changed |= {key for key, _ in served.items() ^ view.node_endpoints.items()}
        for key in changed:
            service = self._slices.services.get(key)
            if check := check_of(service, self._slices.slices(key), self.host.node_name):
                self._health_checks[key] = check
            else:
                self._health_checks.pop(key, None)
            if service is not None and service.metadata.annotations.get(ANNOUNCED_BY) == self.host.node_name:
                self._balancers[key] = balancer_addresses(service)
            else:
                self._balancers.pop(key, None)
        namespaces = frozenset(view.namespaces)
        if self._running and self._running.dns and (changed or namespaces != self._namespaces):
            self._running.dns.changed(self._names(changed))
        self._namespaces = namespaces
        metrics.SERVICES_CHANGED.inc(len(changed))
        return changed

    def _all_names(self) -> Names | None:
        return self._names(self._slices.services, whole=True) if self._informed else None

    def _names(self, keys: Collection[str], *, whole: bool = False) -> Names:
        """What the DNS server needs to know of Services."""
        services = self._slices.services
        entries = {key: entry_of(services[key], self._slices.slices(key)) if key in services else None for key in keys}
        return Names(entries, tuple(self._view.namespaces), self._health_checks, whole)

    async def _commit(self, commands: Collection[str]) -> None:
        """Send commands to nftables, or everything when the kernel's state is in doubt."""
        running = self._require_resources()
        if not self._rules_doubtful:
            try:
                await running.rules_thread.run(running.syncer.commit, commands)
            except NftError as error:
                metrics.SYNC_FAILURES.inc()
                log.warning("rebuilding the Service rules: %s", error)
                self._rules_doubtful = True
        if self._rules_doubtful:
            try:
                await running.rules_thread.run(running.syncer.sync, self._services, trusting=False)
            except NftError:
                metrics.SYNC_FAILURES.inc()
                raise
            self._rules_doubtful = False
        metrics.COMMANDS.inc(len(commands))

    async def _forget(self, change: Change) -> None:
        """Drop connections to old endpoints: at once, except for TCP, whose clients wait for a second anyway."""
        running = self._require_resources()
        running.forget_soon({target for target in change.dropped if target[0] == conntrack.TCP})
        gone = {target for target in change.dropped if target[0] != conntrack.TCP}
        opened = {door for door in change.opened if door[0] != conntrack.TCP}
        if gone or opened:
            await running.forget(gone, opened, self._services.endpoints({door[0] for door in opened}))

    async def _update_routes(self) -> None:
        running, peers = self._require_resources(), self._encryption.routed(self._peers)
        if peers == self._routed:
            return
        before, after = peers_to_compare(self.host, self._pod_cidr, self._routed, peers)
        change = difference(self._wanted(after), self._wanted(before))
        await running.links_thread.run(self._apply, running, change)
        self._routed = peers

    # --- allowed sources and encryption ------------------------------------------------------------------------------

    async def protect(self, protection: Protection) -> EncryptionStatus | None:
        """Apply the cluster's settings, or keep them for `start`. While they encrypt, call this again every few seconds.

        Each call takes the next step of a key rotation. The result belongs in the Node's status, because that is how
        the other nodes learn this node's public keys.

        Raises:
            NetworkError: the kernel refused; the next call tries again.
        """
        self._protection = protection
        if self._running is None:
            return None
        await self._publish(self._source_rules)
        async with self._syncing:
            running, own_keys = self._require_resources(), self._encryption.own_keys
            ready = self._ready(self._peers) if self._informed else None
            await running.links_thread.run(self._encryption.update, self._protection, ready)
            if own_keys != self._encryption.own_keys or not running.settled:
                running.settled = False  # these changes are no drift
                self._update_firewall()
                await running.links_thread.run(self._repair_links, running)
            await self._update_routes()
        return self._encryption.status

    @property
    def _encrypted(self) -> bool:
        return self._encryption.own_keys is not None

    def _ready(self, peers: Mapping[str, Peer]) -> dict[str, Peer]:
        return {name: peer for name, peer in peers.items() if name in self._nodes and self._nodes[name].ready}

    def _source_rules(self) -> dict[str, Rules]:
        """The rules for the allowed sources, if they have changed."""
        before = self._sources
        self._sources = frozenset(peer.address for peer in self._peers.values()), self._protection.allowed_sources
        return {} if self._sources == before else {sources.OWNER: sources.rules(*self._sources)}

    # --- load balancers' addresses ------------------------------------------------------------------------------------

    def _addresses_of_balancers(self, running: NetworkResources) -> set[str]:
        """What an earlier run has taken."""
        own = {gateway(self._pod_cidr), self.host.dns_ip}
        found = (item for item in running.links.read({}).values() if isinstance(item, Address) and item.listening)
        return {item.address for item in found if item.link == BRIDGE and item.address not in own}

    async def _take_address(self, address: str) -> None:
        running = self._require_resources()
        item = Address(BRIDGE, address, listening=True)
        await running.links_thread.run(running.links.add, item, {}, self._gateway(running.underlay))

    async def _release_address(self, address: str) -> None:
        running = self._require_resources()
        await running.links_thread.run(running.links.remove, [Address(BRIDGE, address, listening=True)])

    # --- faults ----------------------------------------------------------------------------------------------------

    async def self_test(self) -> Problem | None:
        """Send packets along the paths that pods use; return what is broken, if anything.

        Raises:
            NetworkError, OSError: the test could not be run.
        """
        running = self._require_resources()
        if not self._informed:  # DNS and routes are not set up yet
            return None
        ready = self._ready(self._routed)
        failure = await running.self_test.run(
            self._gateway(running.underlay), peers_to_test(self.host.node_name, ready)
        )
        if failure is None:
            return None
        suspects = await running.firewall.suspects(HOOKS[failure.check])
        return diagnose(
            failure, suspects, self.host, running.underlay.name, running.underlay.mtu, encrypted=self._encrypted
        )

    async def repair(self, *, links: bool = True, rules: bool = True) -> int:
        """Compare the actual state with the desired one and repair it; return how many things were wrong.

        Raises:
            NetworkError: the kernel refused a repair.
        """
        repaired = await self._check_links() if links else 0
        return repaired + (await self._check_rules() if rules else 0)

    async def _check_links(self) -> int:
        running = self._require_resources()
        async with self._syncing:
            return await running.links_thread.run(self._repair_links, running)

    def _repair_links(self, running: NetworkResources) -> int:
        """In the links thread: read, compare, mend, until nothing differs."""
        found, peers = 0, self._encryption.routed(self._peers)
        for _ in range(MAX_REPAIR_PASSES):
            wanted = self._wanted(peers)
            change = self._ours(difference(wanted, running.links.read(wanted)))
            if not change:
                break
            self._apply(running, change)
            for item in (*change.remove, *change.add):
                metrics.DRIFT_REPAIRED.labels(item.key[0]).inc()
            if running.settled:
                log.info(
                    "restored network settings that were changed externally: %s",
                    ", ".join(str(item) for item in (*change.remove, *change.add)[:5]),
                )
            found += len(change.remove) + len(change.add)
        running.settled, self._routed = True, peers
        return found

    def _ours(self, change: Difference) -> Difference:
        """Leave out the removal of what an earlier run made and this one does not know enough about yet.

        Before `retain`, pods' links; before the first view, routes to other nodes.
        """
        waiting = self._retained is None or any(name not in self._attachments for name in self._retained)
        removed = tuple(
            item
            for item in change.remove
            if not (isinstance(item, Port) and self._may_be_owned(item))
            and not (isinstance(item, Neighbour) and item.link == BRIDGE and waiting)
            and not (item.link in TUNNELS and not isinstance(item, Link) and not self._informed)
        )
        return Difference(removed, change.add)

    def _wanted(self, peers: Mapping[str, Peer]) -> Items:
        pods = {attachment.pod_uid: attachment.address for attachment in list(self._attachments.values())}
        items = desired(
            self.host, self._pod_cidr, self._require_resources().underlay, peers, pods, self._encryption.own_keys
        )
        taken = (Address(BRIDGE, address, listening=True) for address in tuple(self._announcements.held))
        return items | {item.key: item for item in taken}

    def _apply(self, running: NetworkResources, change: Difference) -> None:
        running.links.remove(change.remove)
        gateway = self._gateway(running.underlay)
        for item in change.add:
            running.links.add(item, self._attachments, gateway)

    async def _check_rules(self) -> int:
        running = self._require_resources()
        if not self._informed:
            return 0
        async with self._syncing:
            repaired = await running.rules_thread.run(running.syncer.sync, self._services)
            if running.syncer.take_foreign_change():
                running.firewall.recheck()
            repaired |= await self._proxy.repair(running.rules_thread)
        if repaired:
            metrics.DRIFT_REPAIRED.labels("rules").inc()
            log.info("restored the Service rules, which were changed externally")
        return int(repaired)


def _host_ports(pod_uid: str) -> str:
    """The key of a pod's host ports among the Services' rules."""
    return f"host ports of {pod_uid}"


def _traces(attachments: Collection[Attachment]) -> list[Item]:
    """What a pod leaves on the host."""
    items: list[Item] = [
        Neighbour(BRIDGE, gone.address, mac_of(gone.address, POD_ROLE)) for gone in attachments if gone.address
    ]
    return items + [Port(pod_link(gone.pod_uid)) for gone in attachments]
