"""Keeps the host's packet rules up to date: Services, host ports, NetworkPolicies and allowed sources."""

from __future__ import annotations

import logging
from collections.abc import Callable, Collection, Mapping

from steersman.clock import Clock
from steersman_common.network.ipfamilies import FAMILIES, IPV4, Family
from steersman_net import metrics
from steersman_net.clusterstate import ClusterState
from steersman_net.diagnosis import Problem
from steersman_net.dns.entries import Client
from steersman_net.familyrules import FamilyRules
from steersman_net.kernel import conntrack, guards
from steersman_net.kernel.nft import NftError
from steersman_net.kernel.ruleset import Change, Rules, Table
from steersman_net.running import NetworkResources
from steersman_net.services import iptables, ipvs
from steersman_net.sourcecheck import SourceCheck
from steersman_net.view import HostNetwork, Protection

log = logging.getLogger(__name__)


class RuleKeeper:
    """Holds the desired rules and sends their changes to the kernel, in the rules thread.

    The caller holds `PodNetwork`'s sync lock for every change. The rules of an earlier run stay in the kernel until the
    first view has arrived.
    """

    def __init__(
        self, host: HostNetwork, cluster: ClusterState, resources: Callable[[], NetworkResources], clock: Clock
    ) -> None:
        self.host = host  # if it changes while the network is running, call `rebuild`
        self._cluster = cluster
        self._resources = resources
        self._clock = clock
        self._families = {host.family: FamilyRules(host, cluster)}
        self._proxy = self._families[host.family].proxy  # only this proxy may use iptables, IPVS or relays
        self._needs_rewrite = False  # the kernel's state is unknown, so the next commit writes the whole table
        self.source_check = SourceCheck()
        self.allowed_sources = Protection().allowed_sources

    async def start(self, pod_cidr: str, changed: set[str]) -> None:
        """Start the Service proxy and compute all rules. `changed` may also name deleted Services."""
        await self._proxy.start(self._resources().links_thread, pod_cidr)
        await self._recompute(pod_cidr, changed)

    async def _recompute(self, pod_cidr: str, changed: set[str]) -> None:
        families = {}
        for host, cidr in self.host.stacks(pod_cidr):
            rules = families[host.family] = self._families.get(host.family) or FamilyRules(host, self._cluster)
            rules.proxy.host, rules.pod_cidr = host, cidr
            if rules.proxy is not self._proxy:
                await rules.proxy.start(self._resources().links_thread, cidr)
            rules.table.apply(rules.for_sources(self.allowed_sources))
            rules.table.apply(await rules.for_view(changed | set(self._cluster.slices.services)))
        self._families, self._needs_rewrite = families, True
        self._source_commands()

    async def install(self) -> None:
        """Write the rules after `start`, unless that would replace an earlier run's table before the first view."""
        running = self._resources()
        if self._cluster.informed or not await running.rules_thread.run(running.syncer.exists, self._tables()[0]):
            await self._commit(())
        if self._cluster.informed:
            await self._proxy.commit(running.rules_thread)

    async def rebuild(self, pod_cidr: str) -> None:
        """Recompute and rewrite the rules with the current host settings."""
        running = self._resources()
        await self._recompute(pod_cidr, set())
        if self._cluster.informed:  # otherwise the first view writes everything
            await self._commit(())
            await self._proxy.commit(running.rules_thread)

    def stop(self) -> None:
        """Stop the Service proxy. The rules in the kernel keep working."""
        self._proxy.stop()

    async def remove_all(self) -> None:
        """Remove the rules of every proxy mode from the kernel."""
        running = self._resources()
        await running.rules_thread.run(running.syncer.remove, self._tables())
        if self.host.family is IPV4:
            await running.rules_thread.run(iptables.remove)
            await running.rules_thread.run(ipvs.remove, self.host.service_cidr)

    def __contains__(self, owner: str) -> bool:
        return any(owner in rules.table for rules in self._families.values())

    def internal_addresses(self) -> frozenset[str]:
        """Return the addresses of this node's pods on internal Compose networks."""
        return frozenset(address for rules in self._families.values() for address in rules.policies.internal.values())

    def compose_clients(self) -> Mapping[str, Client]:
        """Return this node's Compose pods, by the address from which they ask the DNS server."""
        return self._families[self.host.family].compose_clients

    async def apply(self, changed: Callable[[FamilyRules], Mapping[str, Rules]]) -> None:
        """Replace the rules of some owners, such as a pod's host ports, for all families in one transaction."""
        changes = {}
        for family, rules in self._families.items():
            changes[family] = rules.table.apply({**changed(rules), **rules.for_compose_sources()})
        commands = [command for change in changes.values() for command in change.commands]
        can_commit = self._cluster.informed or not self._needs_rewrite  # otherwise the first view writes everything
        if commands and can_commit:
            await self._commit(commands)
        await self._delete_stale_connections(changes)

    async def check_sources(self) -> None:
        """Apply the source rules of new pods. Those of detached pods do no harm, so they are removed only now."""
        if (commands := self._source_commands()) or (self._needs_rewrite and self._cluster.informed):
            await self._commit(commands)

    def problem(self) -> Problem | None:
        """Return a problem if this kernel cannot check source addresses."""
        if guards.BRIDGE_TABLE in self._resources().syncer.unsupported:
            cause = f"pods can forge their source addresses, because the kernel refuses the table {guards.BRIDGE_TABLE}"
            return Problem("SourcesNotChecked", cause, "boot a kernel with CONFIG_NF_TABLES_BRIDGE")
        return None

    def _source_commands(self) -> tuple[str, ...]:
        if not self._cluster.informed:
            return ()
        self.source_check.follow(self._cluster.view.policies)
        commands = self.source_check.update(self._cluster.pod_addresses)
        return () if guards.BRIDGE_TABLE in self._resources().syncer.unsupported else commands

    async def sync(self, changed: Collection[str], began: float) -> None:
        """Apply the `changed` Services and the view's NetworkPolicies. `began` is the sync's start, for its metric."""
        changes = {}
        for family, rules in self._families.items():
            if by_owner := await rules.for_view(changed) | rules.for_sources(self.allowed_sources):
                changes[family] = rules.table.apply(by_owner)
        commands = list(self._source_commands())
        if changes or commands or self._needs_rewrite:
            commands += [command for change in changes.values() for command in change.commands]
            if commands or self._needs_rewrite:
                await self._commit(commands)
                metrics.SYNC_SECONDS.observe(self._clock.monotonic() - began)
            await self._proxy.commit(self._resources().rules_thread)
            await self._delete_stale_connections(changes)
        for rules in self._families.values():
            if rules.policies.needs_review:
                rules.policies.needs_review = False
                self._resources().review_soon(rules.policies)

    async def repair(self, running: NetworkResources) -> bool:
        """Undo external changes to the rules. Return whether there were any."""
        repaired = await running.rules_thread.run(running.syncer.sync, self._tables())
        if running.syncer.take_foreign_change():
            running.firewall.recheck()
        repaired |= await self._proxy.repair(running.rules_thread)
        if repaired:
            metrics.DRIFT_REPAIRED.labels("rules").inc()
            log.info("restored the Service rules, which were changed externally")
        return repaired

    def _tables(self) -> list[Table]:
        unused = [guards.unused_family(family) for family in FAMILIES if family not in self._families]
        return [
            *(rules.whole() for rules in self._families.values()),
            *unused,
            guards.bridge_table(self.source_check.table),
        ]

    async def _commit(self, commands: Collection[str]) -> None:
        """Send commands to nftables, or everything when the kernel's state is in doubt."""
        running = self._resources()
        if not self._needs_rewrite:
            try:
                await running.rules_thread.run(running.syncer.commit, commands)
            except NftError as error:
                metrics.SYNC_FAILURES.inc()
                log.warning("rebuilding the Service rules: %s", error)
                self._needs_rewrite = True
        if self._needs_rewrite:
            try:
                await running.rules_thread.run(running.syncer.sync, self._tables(), trusting=False)
            except NftError:
                metrics.SYNC_FAILURES.inc()
                raise
            self._needs_rewrite = False
        metrics.COMMANDS.inc(len(commands))

    async def _delete_stale_connections(self, changes: Mapping[Family, Change]) -> None:
        """Delete the conntrack entries of removed endpoints.

        For TCP, only unanswered connections are deleted. That is batched, because their clients wait a second anyway.
        """
        running = self._resources()
        for family, change in changes.items():
            running.forget_soon({target for target in change.dropped if target[0] == conntrack.TCP})
            gone = {target for target in change.dropped if target[0] != conntrack.TCP}
            opened = {target for target in change.opened if target[0] != conntrack.TCP}
            if gone or opened:
                served = self._families[family].table.endpoints({target[0] for target in opened})
                await running.forget(family, gone, opened, served)
