"""Ties each pod's link to the pod's addresses, because NetworkPolicies and the mesh identify a pod by its address. Pure.

Only the bridge knows which link a packet came from, so these are elements of the table in `steersman_net.kernel.guards`.
An ordinary packet costs one hash lookup. A link without elements is not checked, such as that of the self-test.

A node whose kernel cannot check reports `SourcesNotChecked`.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from functools import partial

from steersman_common.network.ipfamilies import family_of
from steersman_common.network.podsources import ALLOWED_SOURCES, allowed_sources
from steersman_net.kernel.guards import BRIDGE_TABLE
from steersman_net.kernel.ruleset import NO_RULES, Rules, RuleTable, nft_commands
from steersman_net.plan import POD_ROLE, mac_of, pod_link
from steersman_net.view import PolicyView


class SourceCheck:
    """Holds the rules for the source addresses of this node's pods."""

    def __init__(self) -> None:
        self.table = RuleTable(partial(nft_commands, BRIDGE_TABLE))
        self._view = PolicyView()
        self._senders: dict[str, tuple[Sequence[str], Sequence[str]]] = {}  # by UID: addresses and allowed ranges

    def follow(self, view: PolicyView) -> None:
        """Use a view's pods and namespaces from now on, unless a newer view is known."""
        if view.number >= self._view.number:
            self._view = view

    def update(self, pod_addresses: Mapping[str, Sequence[str]]) -> tuple[str, ...]:
        """Update the table for these pods, by UID, and return the commands that do the same in the kernel."""
        before, self._senders = self._senders, {}
        if pod_addresses:
            ranges = {
                pod.uid: tuple(map(str, allowed_sources(namespace.metadata.annotations)))
                for pod in self._view.pods.values()
                if (namespace := self._view.namespaces.get(pod.namespace))
                and ALLOWED_SOURCES in namespace.metadata.annotations
            }
            self._senders = {uid: (addresses, ranges.get(uid, ())) for uid, addresses in pod_addresses.items()}
        if self._senders == before:
            return ()
        changed = {uid: _rules(uid, *sender) for uid, sender in self._senders.items() if before.get(uid) != sender}
        return self.table.apply(dict.fromkeys(before.keys() - self._senders.keys(), NO_RULES) | changed).commands


def _rules(uid: str, addresses: Sequence[str], ranges: Iterable[str]) -> Rules:
    link = pod_link(uid)
    sender = f"{link} . {mac_of(addresses[0], POD_ROLE)}"
    elements = {(f"own-{family_of(address).ip}", f"{sender} . {address}"): "" for address in addresses}
    elements["checked", link] = ""
    if not (accepted := [f"{family_of(cidr).ip} saddr {cidr} accept" for cidr in ranges]):
        return Rules(elements=elements)
    elements["routers", sender] = f"goto router-{link}"
    return Rules({f"router-{link}": (*accepted, "counter drop")}, elements=elements)
