"""Keeps routes that Envoy rejects from affecting the others.

In this module, a "host" is a `hosts.Part`: the routes of one rule on one host.

Envoy accepts or rejects a route table as a whole. After a rejection, the hosts that changed since the last accepted
table are bisected until the bad host is found. That host keeps its old version until it changes again. All other hosts
are served within a few rounds.
"""

from __future__ import annotations

from collections.abc import Callable, Container, Mapping
from typing import Final, Generic, TypeVar

H = TypeVar("H")
OnRefusal = Callable[[str, str], None]  # takes the rejected item and the reason
MAX_PENDING_OFFERS: Final = 8  # the most unacknowledged versions that are tracked per table
# How many removed tables are remembered, because a table may return before Envoy has dropped it.
MAX_REMOVED_TABLES: Final = 100


class Trials(Generic[H]):
    """Finds the hosts that make Envoy reject a table. A changed host is a new object, so hosts are compared by identity."""

    def __init__(self, on_refusal: OnRefusal) -> None:
        self._on_refusal = on_refusal
        self._offers: dict[str, dict[str, Mapping[str, H]]] = {}  # table -> version -> hosts
        self._accepted: dict[str, Mapping[str, H]] = {}  # table -> the hosts that Envoy has
        self._waiting: dict[str, set[str]] = {}
        self._refused: dict[str, H] = {}

    def choose(self, table: str, hosts: Mapping[str, H]) -> dict[str, H]:
        """Return the hosts to offer. A rejected or deferred host is replaced by its last accepted version."""
        accepted, waiting = self._accepted.get(table, {}), self._waiting.get(table, ())
        chosen = {}
        for key, host in hosts.items():
            held_back = key in waiting or self._refused.get(key) is host
            offered = accepted.get(key) if held_back else host
            if offered is not None:
                chosen[key] = offered
        return chosen

    def offer(self, table: str, version: str, hosts: Mapping[str, H]) -> None:
        """Record the hosts in a version of a table."""
        offers = self._offers[table] = self._offers.pop(table, {})  # the latest offer comes last
        offers[version] = hosts
        while len(offers) > MAX_PENDING_OFFERS:
            del offers[next(iter(offers))]

    def retain(self, tables: Container[str], host_exists: Callable[[str], bool]) -> None:
        """Forget removed tables and hosts."""
        for table in [table for table in self._offers if table not in tables][:-MAX_REMOVED_TABLES]:
            del self._offers[table]
            self._accepted.pop(table, None)
            self._waiting.pop(table, None)
        self._refused = {key: host for key, host in self._refused.items() if host_exists(key)}

    def answer(self, table: str, version: str, reason: str) -> bool:
        """Process an ACK, or a NACK with its `reason`. Return whether the table should be offered again."""
        offered = self._offers.get(table, {}).get(version)
        if offered is None:
            return False
        if not reason:
            self._accepted[table] = offered
            return bool(self._waiting.pop(table, None))
        accepted = self._accepted.get(table, {})
        changed = [key for key, host in offered.items() if accepted.get(key) is not host]
        if not changed:
            self._on_refusal(table, reason)
            return False
        if len(changed) == 1:
            self._refused[changed[0]] = offered[changed[0]]
            self._on_refusal(changed[0], reason)
        else:
            self._waiting.setdefault(table, set()).update(changed[len(changed) // 2 :])
        return True
