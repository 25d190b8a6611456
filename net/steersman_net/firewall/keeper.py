"""Keeps the cluster's traffic accepted by the host's firewalls, whenever they are started, changed or reloaded.

The caller calls `recheck` when nftables reports a change. iptables-legacy reports nothing, so it is polled where it is
in use. All work happens in a separate thread, so a firewall program that hangs does not delay Services.

Failure: a firewall that cannot be edited is logged once and tried again. It does not keep the others from being edited.
The self-test names it if traffic is really blocked. Rules stay when the agent ends, as pods do.

The accept rule has the comment `steersman: accept cluster traffic`. It is added to the running rules, and never to a
firewall's configuration file. So after `firewall-cmd --reload`, new connections fail for several seconds. In an IPv4
cluster, the IPv6 firewall is edited only if the agent has `--node-ipv6`.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Collection
from contextlib import suppress
from dataclasses import replace
from typing import Final, NamedTuple

from steersman_common.network.ipfamilies import FAMILIES, IPV4, Family
from steersman_common.process.cancellation import cancel_and_wait
from steersman_net import metrics
from steersman_net.firewall import firewalld, iptables, marks, nftables
from steersman_net.firewall.marks import Openings
from steersman_net.firewall.ruleset import Table, default_denials
from steersman_net.kernel.links import NetworkError
from steersman_net.kernel.netns import NamespaceThread
from steersman_net.kernel.nft import Nftables, NftError, removal
from steersman_net.view import HostNetwork

log = logging.getLogger(__name__)

POLL_S: Final = 3.0  # the polling interval for iptables-legacy, and the retry delay after a failure
MIN_INTERVAL_S: Final = 0.5  # the minimum interval between passes
LONGEST_RETRY_S: Final = 60.0


class Suspect(NamedTuple):
    """A firewall that may be dropping the cluster's packets.

    Attributes:
        denies_by_default: it has a drop policy or a catch-all rule, not only specific rules.
        error: why the agent could not edit it; "" if it could.
    """

    name: str
    list_command: str
    denies_by_default: bool
    error: str


class Firewall:
    """Manages our rules in the host's firewalls. Without `host.manage_firewall`, it only removes earlier rules."""

    def __init__(self, host: HostNetwork, pod_cidr: str, underlay: str) -> None:
        self._host = host
        self._pod_cidr = pod_cidr
        self._underlay = underlay
        self._thread = NamespaceThread("net-firewall", host.netns)
        self._openings: Openings | None = None  # None until the cluster's nodes are known
        self._outdated = asyncio.Event()
        self._task: asyncio.Task[None] | None = None
        # Only `_thread` uses the following attributes.
        self._nft: Nftables | None = None
        self._errors: dict[str, str] = {}  # by table name
        self._families: Collection[Family] = ()  # the IP families whose firewalls are edited
        self._legacy_listings: dict[Family, str] = {}
        self._marked: dict[Family, tuple[list[str], object]] = {}  # each marking table's commands and listing
        self._firewalld_state: tuple[Openings | None, Table] | None = None  # as last configured by firewall-cmd

    def update(self, openings: Openings) -> None:
        """Set the ports and nodes to allow. Existing rules are left unchanged until the first call."""
        if self._host.private_ports:
            openings = replace(openings, private_interface=self._underlay)
        if openings != self._openings:
            self._openings = openings
            self._outdated.set()
        if self._task is None:
            self._task = asyncio.create_task(self._keep(), name="net-firewall")

    def recheck(self) -> None:
        """Schedule a check, because another program has changed nftables."""
        self._outdated.set()

    async def suspects(self, hook: str, family: Family = IPV4) -> list[Suspect]:
        """Return the firewalls that can deny packets at a hook. Firewalls that deny by default come first."""
        return await self._thread.run(self._suspects, hook, family)

    async def remove(self) -> None:
        """Stop, and remove our rules from every firewall."""
        if self._task:
            await cancel_and_wait(self._task)
        await self._thread.run(self._apply, None)

    async def close(self) -> None:
        """Stop, and leave the rules in place."""
        if self._task:
            await cancel_and_wait(self._task)
        if self._nft:
            await self._thread.run(self._nft.close)
        self._thread.close()

    async def _keep(self) -> None:
        if not self._host.manage_firewall:
            with suppress(NftError):  # a table vanished while it was read, and with it our rule
                await self._thread.run(self._apply, None)
            return
        retry_s = POLL_S
        while True:
            self._outdated.clear()
            try:
                succeeded = await self._thread.run(self._apply, self._openings)
            except Exception:
                log.exception("cannot check the host's firewall")
                succeeded = False
            await asyncio.sleep(MIN_INTERVAL_S)
            if succeeded:
                retry_s = POLL_S
                while not await self._outdated_within(POLL_S) and not await self._thread.run(self._legacy_changed):
                    pass
            else:
                await self._outdated_within(retry_s)
                retry_s = min(2 * retry_s, LONGEST_RETRY_S)

    async def _outdated_within(self, seconds: float) -> bool:
        with suppress(TimeoutError):
            async with asyncio.timeout(seconds):
                await self._outdated.wait()
        return self._outdated.is_set()

    # --- in the thread ---

    def _nftables(self) -> Nftables:
        self._nft = self._nft or Nftables()
        return self._nft

    def _legacy_changed(self) -> bool:
        try:
            in_use = filter(iptables.legacy_in_use, self._families)
            return any(iptables.save(iptables.LEGACY[family]) != self._legacy_listings.get(family) for family in in_use)
        except NetworkError:
            return True

    def _read(self, families: Collection[Family], errors: dict[str, str]) -> list[Table]:
        """Read the filter tables of other programs. Unreadable tables are recorded in `errors`."""
        tables = []
        for name, base_chains in nftables.filtering_tables(self._nftables(), families).items():
            if (program := iptables.NFT.get(name)) and base_chains <= iptables.BUILT_IN.keys():
                with suppress(NetworkError):  # the table was written with nft after all
                    tables.append(iptables.parse(program, iptables.save(program), self._underlay))
                    continue
            try:
                tables.append(nftables.read(self._nftables(), name, base_chains, self._underlay, families))
            except NftError as error:
                errors[name] = str(error)
        for family in filter(iptables.legacy_in_use, families):
            program = iptables.LEGACY[family]
            try:
                self._legacy_listings[family] = iptables.save(program)
                tables.append(iptables.parse(program, self._legacy_listings[family], self._underlay))
            except NetworkError as error:
                errors[program] = str(error)
        return tables

    def _apply(self, openings: Openings | None) -> bool:
        """Make every firewall accept the cluster's traffic, and return whether that succeeded for all.

        If `openings` is None, remove our rules instead.
        """
        nft, stacks = self._nftables(), self._host.stacks(self._pod_cidr)
        if openings and not all(nftables.has_service_table(nft, stack.family) for stack, _ in stacks):
            return False  # after `nft flush ruleset`, NetworkPolicies must be back before traffic is let through
        errors: dict[str, str] = {}
        self._families = marking = marks.tables(self._host, self._pod_cidr, openings) if openings else {}
        tables = [(table, default_denials(table)) for table in self._read(marking, errors)] if marking else []
        # Our rule is removed from the tables that only concern a family without marks.
        former = {self._host.family, *(family for family in FAMILIES if nft.list_table(marks.table_name(family)))}
        if former := former - marking.keys():
            names = {table.name for table, _ in tables}
            tables += [(table, {}) for table in self._read(former, errors) if table.name not in names]
        need_marks = [table.name for table, positions in tables if positions and not firewalld.controls(table.name)]
        try:
            for family in FAMILIES:
                self._write_marks(family, marking.get(family) if need_marks else None)
        except NftError as error:
            errors |= dict.fromkeys(need_marks, str(error))
        for table, positions in tables:
            try:
                if self._place(table, positions, openings):
                    metrics.DRIFT_REPAIRED.labels("firewall").inc()
                    log.info(
                        "%s the rules for the cluster's traffic in %s", "added" if positions else "removed", table.name
                    )
            except NetworkError as error:
                errors[table.name] = str(error)
        for name, message in errors.items() - self._errors.items():
            log.warning("cannot update the host's firewall (%s), will try again: %s", name, message)
        self._errors = errors
        return not errors

    def _write_marks(self, family: Family, commands: list[str] | None) -> None:
        nft, name = self._nftables(), marks.table_name(family)
        listing = nft.list_table(name)
        if commands is None:
            if listing:
                nft.run(removal(name))
        elif (commands, listing) != self._marked.get(family):
            nft.run(commands)
            self._marked[family] = commands, nft.list_table(name)

    def _place(self, table: Table, positions: dict[str, int], openings: Openings | None) -> bool:
        if table.name in (*iptables.NFT.values(), *iptables.LEGACY.values()):
            return iptables.place(table, positions)
        if not firewalld.controls(table.name):
            return nftables.place(self._nftables(), table, positions)
        if (openings, table) == self._firewalld_state:  # each call of firewall-cmd costs 0.3 s of CPU time
            return False
        changed = firewalld.configure(self._host, self._underlay, openings)
        self._firewalld_state = None if changed else (openings, table)
        return changed

    def _suspects(self, hook: str, family: Family) -> list[Suspect]:
        unreadable: dict[str, str] = {}
        suspects = [
            Suspect(
                table.owner(hook),
                table.list_command,
                bool(default_denials(table, (hook,))),
                self._errors.get(table.name, ""),
            )
            for table in self._read([family], unreadable)
            if table.can_deny(hook)
        ]
        suspects += [Suspect(name, "", denies_by_default=False, error=error) for name, error in unreadable.items()]
        return sorted(suspects, key=lambda suspect: not suspect.denies_by_default)
