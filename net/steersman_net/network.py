"""One host's pod network: applies the desired state to the kernel and keeps it there.

`PodNetwork` orders and locks the work of three parts. `ClusterState` indexes the cluster's nodes and Services,
`LinkKeeper` applies links and routes in one thread, and `RuleKeeper` applies packet rules in another. Each change
computes its difference in memory and sends only that. Drift is repaired after a notification from the kernel, and every
half minute without one.

Failure: a step that the kernel rejects raises NetworkError, and the next sync or drift check retries it. After a restart
of the agent, `start` reuses what the last run configured. Pods' links stay until `retain` names the live pods, and routes
and rules stay until the first view arrives.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Collection, Iterable, Mapping
from contextlib import suppress
from dataclasses import replace

from steersman.clock import Clock
from steersman.types import Node
from steersman.types.core import ContainerPort
from steersman_common.network import nat
from steersman_common.network.ipfamilies import IPV4
from steersman_common.network.mesh import API
from steersman_common.process.logs import fields
from steersman_net import apiconnections, metrics
from steersman_net.clusterstate import ClusterState
from steersman_net.diagnosis import HOOKS, Problem, Site, diagnose, diagnose_paths, has_own_fault, large_packets_lost
from steersman_net.dns.nameserver import Nameserver
from steersman_net.encryption.keeper import Encryption, EncryptionStatus
from steersman_net.familyrules import FamilyRules, host_ports_owner
from steersman_net.firewall.keeper import Firewall
from steersman_net.firewall.marks import Openings
from steersman_net.kernel import dockerresolver
from steersman_net.kernel.links import Attachment, NetworkError
from steersman_net.kernel.nft import NftError
from steersman_net.kernel.ruleset import NO_RULES, Rules
from steersman_net.linkkeeper import LinkKeeper
from steersman_net.paths import NO_PATIENCE, Paths, Round
from steersman_net.plan import Underlay, pod_link
from steersman_net.rulekeeper import RuleKeeper
from steersman_net.running import NetworkResources
from steersman_net.selftest import SHORT_WAITS_S, Check
from steersman_net.view import DualStack, HostNetwork, NetworkView, OpenPort, PolicyView, Protection

log = logging.getLogger(__name__)


class PodNetwork:
    """The pod network of one host. All methods are idempotent, and safe to call at the same time from one event loop."""

    def __init__(self, host: HostNetwork, clock: Clock) -> None:
        self.host = host
        self.underlay: Underlay | None = None  # the interface with the host's address, once `start` has found it
        self._clock = clock
        self._applied: HostNetwork | None = host  # the last applied settings, or None after a failure
        self._protection = Protection()
        self._encryption = Encryption(host, clock)
        self._cluster = ClusterState(host.node_name)
        self._links = LinkKeeper(host, self._cluster, self._encryption, self._require_resources)
        self._rules = RuleKeeper(host, self._cluster, self._require_resources, clock)
        self._api_connections = apiconnections.ApiConnections(self._cluster, self._links.attachments)
        self._lifecycle = asyncio.Lock()  # for starting, stopping and reconfiguring; taken before `_syncing`
        self._syncing = asyncio.Lock()  # for changing rules and routes
        self._running: NetworkResources | None = None

    # --- life cycle -----------------------------------------------------------------------------------------------

    async def start(self, pod_cidr: str) -> None:
        """Set up or adopt the bridge, tunnel, sysctls, Service rules and DNS server, and start watching for drift.

        Calling it again with the same range does nothing.

        Raises:
            NetworkError: a step was refused, or this host already serves another range with pods attached.
        """
        if not self.host.carries_tunnel:
            family = self.host.family.name
            raise NetworkError(f"the cluster's nodes use {family}: set --address to an {family} address of this host")
        async with self._lifecycle:
            if self._running and pod_cidr == self._links.pod_cidr:
                return
            if self._running and self._links.attachments:
                raise NetworkError(
                    f"this node uses the pod CIDR {self._links.pod_cidr} and has {len(self._links.attachments)} pods "
                    f"attached: it changes to {pod_cidr} when they are detached"
                )
            if self._running:
                await self._halt()
            self._links.pod_cidr = pod_cidr
            running = NetworkResources(self.host)
            try:
                await running.open(self.host, pod_cidr)
                self._running, self.underlay = running, running.underlay
                async with self._syncing:
                    changed = self._refresh_cluster()
                    await running.links_thread.run(self._encryption.update, self._protection, None)
                    await self._rules.start(pod_cidr, changed)
                await self._links.adopt_addresses()
                await self._check_links()
                with suppress(NetworkError, OSError):  # the self-test tries again, and reports it
                    await running.links_thread.run(running.self_test.attach, self._links.pod_gateway(running.underlay))
                async with self._syncing:
                    await self._rules.install()
                    self._update_dns_clients()
                self._update_firewall()
                await running.watch(self.repair)
                if self.host.proxy_mode in apiconnections.PROXY_MODES:
                    checks = self._api_connections.run(running.rules_thread)
                    running.api_checks = asyncio.create_task(checks, name="net-api-connections")
                if self.host.dns_ip:
                    running.dns = Nameserver(self.host, self._cluster.all_dns_names)
                    await running.dns.start(running.links_thread)
            except BaseException:
                self._running = None
                await self._links.announcements.close()
                await running.close()
                raise
            log.info("pod network started %s", fields(range=pod_cidr, underlay=running.underlay.name))

    async def set_ranges(self, added_cidrs: tuple[str, ...], dual_stack: DualStack | None = None) -> None:
        """Apply the ranges that a running cluster can gain, or keep them for `start`. Running pods are not affected.

        Raises:
            NetworkError: the kernel refused; the next call tries again.
        """
        async with self._lifecycle, self._syncing:
            host = replace(self.host, added_cidrs=added_cidrs, dual_stack=dual_stack)
            if host == self._applied:
                return
            self._applied = None
            self.host = self._links.host = self._rules.host = host
            if self._running is not None:
                await self._apply_pod_ranges(self._running)
            self._applied = host

    async def _apply_pod_ranges(self, running: NetworkResources) -> None:
        """Update everything that depends on the pod ranges."""
        running.set_host(self.host, self._links.pod_cidr)
        self._links.drop_unused_addresses()
        await self._rules.rebuild(self._links.pod_cidr)
        await self._links.adopt_addresses()
        running.settled = False  # these changes are no drift
        await self._links.repair(running)
        outdated, running.firewall = running.firewall, Firewall(self.host, self._links.pod_cidr, running.underlay.name)
        await outdated.close()
        self._update_firewall()
        if running.dns is not None:  # the old process answers until its successor is ready
            await running.dns.stop(leave=True)
            running.dns = Nameserver(self.host, self._cluster.all_dns_names)
            await running.dns.start(running.links_thread)

    async def stop(self, *, leave_pods: bool = True) -> None:
        """Stop watching.

        With `leave_pods`, the links, rules and DNS server stay for the next agent. Otherwise all of our links, routes and
        rules are removed, including those of attached pods.
        """
        async with self._lifecycle:
            running = self._running
            if running is None:
                return
            await running.stop_watching(leave_dns=leave_pods)
            if not leave_pods:
                async with self._syncing:
                    with suppress(NftError):
                        await running.firewall.remove()
                        await self._rules.remove_all()
                    await self._links.remove_all()
                self._links.attachments.clear()
                metrics.ATTACHED_PODS.set(0)
            await self._halt()

    async def _halt(self) -> None:
        self._rules.stop()
        await self._links.announcements.close()
        running, self._running = self._running, None
        self._links.routed = {}
        if running:
            await running.close()

    def _require_resources(self) -> NetworkResources:
        if self._running is None:
            raise NetworkError("the pod network is not started")
        return self._running

    # --- pods -----------------------------------------------------------------------------------------------------

    async def attach(
        self, pod_uid: str, netns_path: str, ip: str, ports: Iterable[ContainerPort] = (), second_ip: str = ""
    ) -> None:
        """Set up loopback, `eth0` with the pod's addresses, and default routes in the namespace at `netns_path`.

        The host ports among `ports` are forwarded to the pod.

        Raises:
            NetworkError: the namespace is gone, or a step was refused; nothing is left half done.
        """
        running = self._require_resources()
        began = self._clock.monotonic()
        addresses = (ip, second_ip) if second_ip and self.host.dual_stack else (ip,)
        attachment = Attachment(pod_uid, netns_path, addresses)
        name = pod_link(pod_uid)
        # Record the attachment first, so that a concurrent drift check completes the link instead of removing it.
        self._links.attachments[name] = attachment
        self._cluster.pod_addresses[pod_uid] = addresses
        self._cluster.pod_namespaces[pod_uid] = netns_path
        try:
            with self._links.changing(attachment):
                # Policies come first, before the pod can send or receive anything.
                await self._publish(lambda rules: rules.for_pod(pod_uid, addresses) | rules.for_strict_mesh())
                link_error, rules_error = await asyncio.gather(  # these use different threads
                    running.links_thread.run(
                        running.links.attach, attachment, self._links.pod_gateway(running.underlay)
                    ),
                    self._check_sources(),
                    return_exceptions=True,
                )
            if link_error:
                raise link_error
        except NetworkError:
            if self._links.attachments.get(name) is attachment:
                del self._links.attachments[name]
                await self._forget(pod_uid)
            raise
        if rules_error:  # no container starts, and the next attempt writes all rules
            raise rules_error
        if self.host.dns_ip and self.host.family is IPV4 and ip in self._rules.compose_clients():
            await running.links_thread.run(dockerresolver.install, running.links_thread, netns_path, self.host.dns_ip)
        if host_ports := [port for port in ports if port.host_port]:
            await self._publish(lambda rules: rules.for_host_ports(pod_uid, addresses, host_ports))
        metrics.ATTACH_SECONDS.observe(self._clock.monotonic() - began)
        metrics.ATTACHED_PODS.set(len(self._links.attachments))

    async def _check_sources(self) -> None:
        async with self._syncing:
            await self._rules.check_sources()

    async def _forget(self, pod_uid: str) -> None:
        self._cluster.pod_addresses.pop(pod_uid, None)
        self._cluster.pod_namespaces.pop(pod_uid, None)
        await self._publish(lambda rules: rules.policies.detach(pod_uid) | rules.for_strict_mesh())

    async def apply_policies(self, policies: PolicyView) -> None:
        """Apply NetworkPolicies alone, before a pod that they select is attached.

        Raises:
            NetworkError: the kernel refused.
        """
        self._rules.source_check.follow(policies)
        await self._publish(lambda rules: rules.policies.update(policies))

    async def _publish(self, changed: Callable[[FamilyRules], Mapping[str, Rules]]) -> None:
        """Compute and apply a change of rules while holding the sync lock."""
        async with self._syncing:
            await self._rules.apply(changed)
            self._update_dns_clients()

    def _update_dns_clients(self) -> None:
        """Tell the DNS server which pods belong to Compose projects, and which may not resolve outside names."""
        cluster = self._cluster
        clients = self._rules.internal_addresses(), self._rules.compose_clients()
        if cluster.informed and clients != (cluster.internal_addresses, cluster.compose_clients):
            cluster.internal_addresses, cluster.compose_clients = clients
            self._update_dns(())

    async def detach(self, pod_uid: str) -> None:
        """Remove a pod's link and rules. A pod that was never attached is ignored."""
        running = self._require_resources()
        began = self._clock.monotonic()
        attachment = self._links.attachments.pop(pod_link(pod_uid), None) or Attachment(pod_uid, "", ())
        with self._links.changing(attachment):
            if host_ports_owner(pod_uid) in self._rules:
                await self._publish(lambda _: {host_ports_owner(pod_uid): NO_RULES})
            await self._links.detach(running, attachment)
        await self._forget(pod_uid)
        metrics.DETACH_SECONDS.observe(self._clock.monotonic() - began)
        metrics.ATTACHED_PODS.set(len(self._links.attachments))

    async def retain(self, pod_uids: Collection[str]) -> tuple[str, ...]:
        """Detach every pod but these, also those attached before the agent restarted; return the removed links' names.

        Until it is called, links of pods that an earlier run attached are left as they are.
        """
        gone = self._cluster.pod_addresses.keys() - pod_uids
        removed = await self._links.retain(pod_uids)
        for uid in gone:
            await self._forget(uid)
        return removed

    # --- the cluster ------------------------------------------------------------------------------------------------

    async def sync(self, view: NetworkView) -> None:
        """Update routes, tunnels, Service rules and DNS from the view. The cost is proportional to the change.

        A view that arrives before `start` is stored, and `start` applies it.

        Raises:
            NetworkError: the kernel refused; the next sync tries again.
        """
        if not self._cluster.informed:  # the first view replaces the rules that protect an earlier run's pods
            self._cluster.pod_addresses = {**view.pod_addresses, **self._cluster.pod_addresses}
            self._cluster.pod_namespaces = {**view.pod_namespaces, **self._cluster.pod_namespaces}
        self._cluster.view, self._cluster.informed = view, True
        async with self._syncing:
            if self._running is None:
                return
            began = self._clock.monotonic()
            try:
                await self._rules.sync(self._refresh_cluster(), began)
            finally:  # DNS must start even if the kernel refuses the rules
                self._update_dns_clients()
            await self._links.update_routes()
            self._update_firewall()
        await self._links.announce()

    def _update_firewall(self) -> None:
        if self._cluster.informed:
            nodes = frozenset(peer.address for peer in self._cluster.peers.values()) - {self.host.host_ip}
            health_checks = {OpenPort("TCP", check.port) for check in self._cluster.health_checks.values()}
            if proxy_health := self._cluster.view.proxy_health:
                health_checks.add(OpenPort("TCP", proxy_health.port))
            this_node = self._cluster.peers.get(self.host.node_name)
            openings = Openings(
                nodes,
                self._cluster.view.proxy_ports | health_checks,
                self._encrypted,
                bool(this_node and this_node.second_address),
            )
            self._require_resources().firewall.update(openings)

    def _refresh_cluster(self) -> set[str]:
        """Index the latest view and update the DNS server. Return the keys of the Services that changed."""
        changed = self._cluster.refresh()
        self._update_dns(changed)
        if API in changed:
            self._api_connections.changed.set()
        metrics.SERVICES_CHANGED.inc(len(changed))
        return changed

    def _update_dns(self, changed_services: Collection[str]) -> None:
        if self._running and self._running.dns and (names := self._cluster.dns_update(changed_services)):
            self._running.dns.changed(names)

    # --- allowed sources and encryption ------------------------------------------------------------------------------

    async def protect(self, protection: Protection) -> EncryptionStatus | None:
        """Apply the cluster's settings, or keep them for `start`. With encryption on, call this every few seconds.

        Each call takes the next step of a key rotation. The result belongs in the Node's status, because that is how
        the other nodes learn this node's public keys.

        Raises:
            NetworkError: the kernel refused; the next call tries again.
        """
        self._protection = protection
        self._rules.allowed_sources = protection.allowed_sources
        if self._running is None:
            return None
        await self._publish(lambda rules: rules.for_sources(self._rules.allowed_sources))
        async with self._syncing:
            running, own_keys = self._require_resources(), self._encryption.own_keys
            ready = self._cluster.ready(self._cluster.peers) if self._cluster.informed else None
            await running.links_thread.run(self._encryption.update, self._protection, ready)
            if own_keys != self._encryption.own_keys or not running.settled:
                running.settled = False  # these changes are no drift
                self._update_firewall()
                await self._links.repair(running)
            await self._links.update_routes()
        return self._encryption.status

    @property
    def _encrypted(self) -> bool:
        return self._encryption.own_keys is not None

    # --- faults ----------------------------------------------------------------------------------------------------

    async def self_test(self, paths: Paths | None = None) -> Problem | None:
        """Send packets along the paths that pods use; return what is broken, if anything.

        `paths` keeps the results for other nodes from call to call. Without it, their first failure counts.

        Raises:
            NetworkError, OSError: the test could not be run.
        """
        running = self._require_resources()
        if not self._cluster.informed:  # DNS and routes are not set up yet
            return None
        if self._links.conflict:  # the packets below would show only its symptoms
            return self._links.conflict
        bridge = self._links.pod_gateway(running.underlay)
        site = Site(self.host, running.underlay, encrypted=self._encrypted)
        if failure := await running.self_test.run(bridge):
            suspects = await running.firewall.suspects(HOOKS[failure.check], failure.family)
            return diagnose(failure, replace(site, suspects=suspects))
        problem = await self._test_paths(paths or Paths(self.host.node_name, NO_PATIENCE), bridge.mtu, site)
        return problem if problem and problem.is_own else self._rules.problem() or problem

    async def _test_paths(self, paths: Paths, mtu: int, site: Site) -> Problem | None:
        running, routed = self._require_resources(), self._links.routed
        chosen = paths.choose(routed)
        results = await running.self_test.measure(mtu, routed, chosen)
        nodes = {name: node for name in chosen if (node := self._cluster.view.nodes.get(name)) is not None}
        not_ready = {name for name in chosen if name not in nodes or not nodes[name].ready}
        obstacles = self._nat_obstacles(nodes)
        failed = {name: loss for name, loss in results.items() if loss and name in nodes}
        broken = {name for name, loss in failed.items() if name not in obstacles and has_own_fault(nodes[name], loss)}
        heard = running.self_test.heard({name: routed[name] for name in failed})
        paths.record(Round(results, not_ready, broken, heard), self._clock.monotonic())
        if not paths.losses:
            return None
        if silent := [loss for loss in paths.losses.values() if loss.is_total]:
            site = replace(site, suspects=await running.firewall.suspects(HOOKS[Check.TUNNEL], silent[0].family))
        return diagnose_paths(paths, site, obstacles, not_ready)

    async def test_large_packets(self, nodes: Collection[str]) -> dict[str, Problem | None]:
        """Measure the paths to some nodes now, for `steer why`. Nodes that answer no ping are left out.

        Raises:
            NetworkError, OSError: the test could not be run.
        """
        running = self._require_resources()
        if not running.self_test.is_attached:
            return {}
        routed = dict(self._links.routed)
        mtu = self._links.pod_gateway(running.underlay).mtu
        site = Site(self.host, running.underlay, encrypted=self._encrypted)
        chosen = dict.fromkeys(name for name in nodes if name in routed)
        problems: dict[str, Problem | None] = {}
        for name, loss in (await running.self_test.measure(mtu, routed, chosen, SHORT_WAITS_S)).items():
            if loss is None:
                problems[name] = None
            elif not loss.is_total:
                problems[name] = large_packets_lost({name: loss}, site)
        return problems

    def _nat_obstacles(self, nodes: Mapping[str, Node]) -> dict[str, Problem]:
        """Return the cause that a failed path would have, for those of the nodes that NAT separates from this one."""
        own_node = self._cluster.view.nodes.get(self.host.node_name)
        obstacles = {}
        for name, node in nodes.items():
            if own_node is not None and (obstacle := nat.obstacle(own_node, node, encrypted=self._encrypted)):
                obstacles[name] = Problem(obstacle.reason, obstacle.cause, obstacle.fix)
        return obstacles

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
            self.underlay = running.underlay = await running.links_thread.run(running.links.current, running.underlay)
            if self._links.announcements.uplinks:
                await self._links.announce(recheck=True)
            return await self._links.repair(running)

    async def _check_rules(self) -> int:
        running = self._require_resources()
        if not self._cluster.informed:
            return 0
        async with self._syncing:
            return int(await self._rules.repair(running))
