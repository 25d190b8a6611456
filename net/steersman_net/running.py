"""The resources of a started pod network: threads, sockets, the watch for drift, and delayed conntrack cleanup."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable, Collection
from contextlib import suppress

from steersman_common.network.ipfamilies import Family, family_of
from steersman_common.process.cancellation import cancel_and_wait
from steersman_common.process.logs import fields
from steersman_net.dns.nameserver import Nameserver
from steersman_net.firewall.keeper import Firewall
from steersman_net.kernel import conntrack
from steersman_net.kernel.links import HostLinks, NetworkError
from steersman_net.kernel.netns import NamespaceThread
from steersman_net.kernel.tables import TableSyncer
from steersman_net.kernel.watch import DriftWatch, open_sockets
from steersman_net.networkpolicies import NetworkPolicies, PolicySnapshot
from steersman_net.plan import Underlay
from steersman_net.selftest import SelfTest
from steersman_net.view import HostNetwork

log = logging.getLogger(__name__)

# The check interval without kernel notifications. Reading 250 pods' links takes about 30 ms, or 0.1% of a core.
RESCAN_S = 30.0
SETTLE_S = 0.2  # the delay after a notification, so that one check covers a burst of changes
MIN_INTERVAL_S = 1.0  # the minimum interval between checks
# The batching window for removed endpoints, which share one scan of the conntrack table.
# A client retransmits its SYN only after a second.
FORGET_S = 0.5
REVIEW_S = 0.05  # the delay before open connections are compared with changed policies

Repair = Callable[..., Awaitable[int]]  # the arguments `links` and `rules` select the checks


class NetworkResources:
    """The pod network's threads, sockets and tasks. Created by `PodNetwork.start`, and released by `close`."""

    links: HostLinks
    syncer: TableSyncer
    underlay: Underlay
    firewall: Firewall
    self_test: SelfTest

    def __init__(self, host: HostNetwork) -> None:
        self.links_thread = NamespaceThread("net-links", host.netns)
        self.rules_thread = NamespaceThread("net-rules", host.netns)
        self.dns: Nameserver | None = None
        self.settled = False  # whether the initial setup has finished
        self.api_checks: asyncio.Task[None] | None = None
        self._watch: DriftWatch | None = None
        self._task: asyncio.Task[None] | None = None
        self._check_links = False
        self._check_rules = False
        self._hint = asyncio.Event()
        self._leaving: set[conntrack.Target] = set()
        self._forgetting: asyncio.Task[None] | None = None
        self._reviewing: asyncio.Task[None] | None = None
        self._to_review: set[NetworkPolicies] = set()

    async def open(self, host: HostNetwork, pod_cidr: str) -> None:
        """Open the sockets, each in its thread."""
        self.links = await self.links_thread.run(HostLinks, self.links_thread)
        self.underlay = await self.links_thread.run(self.links.underlay, host.host_ip, host.host_interface)
        self.syncer = await self.rules_thread.run(TableSyncer)
        self.firewall = Firewall(host, pod_cidr, self.underlay.name)
        self.self_test = SelfTest(self.links_thread, self.links)
        self.set_host(host, pod_cidr)

    def set_host(self, host: HostNetwork, pod_cidr: str) -> None:
        """Use the host's current IP families."""
        self.links.families = [stack.family for stack, _ in host.stacks(pod_cidr)]
        self.self_test.stacks = host.stacks(pod_cidr)

    async def watch(self, repair: Repair) -> None:
        """Start watching for drift."""
        sockets = await self.links_thread.run(open_sockets)
        self._watch = DriftWatch(sockets, self.links, self._links_hint, self._rules_hint)
        self._task = asyncio.create_task(self._repair_loop(repair), name="net-drift")

    def _links_hint(self) -> None:
        self._check_links = True
        self._hint.set()

    def _rules_hint(self) -> None:
        self._check_rules = True
        self._hint.set()

    async def _repair_loop(self, repair: Repair) -> None:
        while True:
            try:
                async with asyncio.timeout(RESCAN_S):
                    await self._hint.wait()
                await asyncio.sleep(SETTLE_S)
            except TimeoutError:
                self._check_links = self._check_rules = True
            links, rules = self._check_links, self._check_rules
            self._check_links = self._check_rules = False
            self._hint.clear()
            try:
                await repair(links=links, rules=rules)
            except NetworkError as error:
                log.warning("cannot restore the network configuration, will retry: %s", error)
            except Exception:
                log.exception("checking the network configuration for drift failed")
            await asyncio.sleep(MIN_INTERVAL_S)

    def forget_soon(self, targets: Collection[conntrack.Target]) -> None:
        """Delete conntrack entries, together with those of other endpoints that leave within `FORGET_S`."""
        self._leaving.update(targets)
        if self._leaving and self._forgetting is None:
            self._forgetting = asyncio.create_task(self._forget_later(), name="net-conntrack")

    async def _forget_later(self) -> None:
        while self._leaving:
            await asyncio.sleep(FORGET_S)
            leaving, self._leaving = self._leaving, set()
            for family in {family_of(address) for _, address, _ in leaving}:
                await self.forget(family, leaving)
        self._forgetting = None

    def review_soon(self, policies: NetworkPolicies) -> None:
        """Schedule closing the connections that policies now deny. A burst of changes causes one review."""
        self._to_review.add(policies)
        if self._reviewing is None or self._reviewing.done():
            self._reviewing = asyncio.create_task(self._review(), name="net-policies")

    async def _review(self) -> None:
        while self._to_review:
            await asyncio.sleep(REVIEW_S)
            policies = self._to_review.pop()
            try:
                ended = await self.rules_thread.run(_end_forbidden, policies.family, policies.snapshot())
            except OSError as error:
                log.warning("cannot close existing connections that NetworkPolicies deny: %s", error)
                continue
            if ended:
                log.info("closed connections that NetworkPolicies deny %s", fields(connections=ended))

    async def forget(
        self,
        family: Family,
        gone: Collection[conntrack.Target],
        opened: Collection[conntrack.Target] = (),
        served: Collection[conntrack.Target] = (),
    ) -> None:
        """Delete conntrack entries now; see `conntrack.forget`."""
        try:
            await self.rules_thread.run(conntrack.forget, family, gone, opened, served)
        except OSError as error:
            log.warning(
                "cannot delete stale conntrack entries, so clients may keep sending to removed endpoints: %s", error
            )

    async def stop_watching(self, *, leave_dns: bool = True) -> None:
        """Cancel the background tasks and disconnect from the DNS server, which keeps running if `leave_dns` is set."""
        for task in (self._task, self._forgetting, self._reviewing, self.api_checks):
            if task:
                await cancel_and_wait(task)
        self._task = self._forgetting = self._reviewing = self.api_checks = None
        if self._watch:
            self._watch.close()
            self._watch = None
        if self.dns:
            await self.dns.stop(leave=leave_dns)
            self.dns = None

    async def close(self) -> None:
        """Stop watching, and close all sockets and threads."""
        await self.stop_watching()
        if hasattr(self, "self_test"):
            await self.firewall.close()
            with suppress(NetworkError):  # the probes vanish with their namespaces anyway
                await self.links_thread.run(self.self_test.detach)
        if hasattr(self, "links"):
            await self.links_thread.run(self.links.close)
        if hasattr(self, "syncer"):
            await self.rules_thread.run(self.syncer.close)
        self.links_thread.close()
        self.rules_thread.close()


def _end_forbidden(family: Family, policies: PolicySnapshot) -> int:
    return conntrack.end(family, policies.forbidden(conntrack.flows(family)))
