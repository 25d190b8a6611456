"""Writes and checks our nftables tables.

Transactions are atomic, and each one increments the kernel's generation number. If the number has grown by more than
our own transactions, another program has written rules. Our tables are then read back, compared by rule fingerprints,
and rebuilt if they differ. A rebuild does not affect established connections, because their state is in conntrack.
Where the host supports it, other programs cannot change our tables at all (`ownership`).
"""

from __future__ import annotations

import logging
from collections.abc import Iterable, Mapping
from contextlib import suppress
from dataclasses import dataclass
from typing import Any

from steersman_net.kernel import ownership
from steersman_net.kernel.nft import Nftables, NftError, removal
from steersman_net.kernel.ruleset import Element, Table, fingerprint
from steersman_net.kernel.servicesyntax import AFFINITY_SET_PREFIX

log = logging.getLogger(__name__)


def rebuild_commands(table: Table, *, owned: bool = False) -> list[str]:
    """Return one transaction that replaces a whole table."""
    if owned:
        lines = [f"destroy table {table.name}", f"add table {table.name} {{ {ownership.FLAGS} }}"]
    else:
        lines = [*removal(table.name), f"add table {table.name}"]
    for name, kind in table.containers.items():
        lines.append(f"add {'map' if ':' in kind else 'set'} {table.name} {name} {{ type {kind}; }}")
    for name, chain in table.chains.items():
        lines.append(f"add chain {table.name} {name}" + (f" {{ {chain.hook} }}" if chain.hook else ""))
        lines += [f'add rule {table.name} {name} {rule} comment "{fingerprint(rule)}"' for rule in chain.rules]
    return [*lines, *table.rules.everything()]


@dataclass(frozen=True, slots=True)
class TableContent:
    """A table in comparable form: rule fingerprints by chain, elements, and the names of affinity sets."""

    chains: Mapping[str, tuple[str, ...]]
    elements: Mapping[Element, str]
    sets: frozenset[str]


def expected_content(table: Table) -> TableContent:
    """Return the table content that the kernel should have."""
    rules = {name: chain.rules for name, chain in table.chains.items()} | table.rules.chains
    return TableContent(
        {name: tuple(fingerprint(line) for line in lines) for name, lines in rules.items()},
        table.rules.elements,
        frozenset((*table.containers, *table.rules.sets)),
    )


def content_of(objects: Iterable[Mapping[str, Any]]) -> TableContent:
    """Parse the kernel's table content from the result of `Nftables.list_table`."""
    chains: dict[str, list[str]] = {}
    elements: dict[Element, str] = {}
    sets: set[str] = set()
    for entry in objects:
        if chain := entry.get("chain"):
            chains.setdefault(chain["name"], [])
        elif rule := entry.get("rule"):
            chains.setdefault(rule["chain"], []).append(rule.get("comment", ""))
        elif container := entry.get("map") or entry.get("set"):
            name = container["name"]
            sets.add(name)
            if not name.startswith(AFFINITY_SET_PREFIX):  # the kernel fills affinity sets
                for element in container.get("elem", ()):
                    key, value = element if "map" in entry else (element, None)
                    elements[name, _key(key)] = f"goto {value['goto']['target']}" if value and "goto" in value else ""
    return TableContent({name: tuple(marks) for name, marks in chains.items()}, elements, frozenset(sets))


def _key(key: Any) -> str:
    if isinstance(key, dict) and "elem" in key:
        key = key["elem"]["val"]
    parts = key["concat"] if isinstance(key, dict) else [key]
    return " . ".join(str(part) for part in parts)


class TableSyncer:
    """Keeps the kernel's tables as desired. Create it and use it inside one `NamespaceThread`."""

    def __init__(self) -> None:
        self.unsupported: set[str] = set()  # optional tables that the kernel has refused
        self._nft = Nftables()
        self._foreign_change = False
        self._generation = -1  # the generation after our last transaction, if no other writer intervened
        self.owns_tables = ownership.is_supported(self._nft)

    def close(self) -> None:
        """Give up the tables, which keep working, and free the library's context."""
        self._nft.close()

    def commit(self, commands: Iterable[str]) -> None:
        """Run one transaction.

        Raises:
            NftError: it was refused.
        """
        self._nft.run(commands)
        after = self._nft.generation()
        if after == self._generation + 1:
            self._generation = after

    def sync(self, tables: Iterable[Table], *, trusting: bool = True) -> bool:
        """Rebuild the tables that differ, and return whether any did. With `trusting`, check only after foreign writes.

        Raises:
            NftError: the rebuilding was refused.
        """
        generation = self._nft.generation()
        if trusting and generation == self._generation:
            return False
        self._foreign_change = True
        rebuilt = sum(self._rebuild(table) for table in tables)
        if self._nft.generation() == generation + rebuilt:
            self._generation = generation + rebuilt
        return bool(rebuilt)

    def _rebuild(self, table: Table) -> bool:
        listing = self._nft.list_table(table.name)
        if content_of(listing) == expected_content(table):
            if not self.owns_tables or ownership.is_owned(listing):
                return False
            with suppress(NftError):  # a rebuild does it too, but forgets session affinity
                ownership.take(self._nft, table.name)
                return True
        try:
            self._nft.run(rebuild_commands(table, owned=self.owns_tables))
        except NftError as error:
            if not table.optional:
                raise
            if table.name not in self.unsupported:
                self.unsupported.add(table.name)
                log.warning(
                    "cannot create the table %s, so pods with CAP_NET_RAW may bypass NetworkPolicies. "
                    "Run `steer doctor` on this node: %s",
                    table.name,
                    error,
                )
            return False
        self.unsupported.discard(table.name)
        return True

    def take_foreign_change(self) -> bool:
        """Whether `sync` has found, since the last call, that somebody else wrote to any table."""
        changed, self._foreign_change = self._foreign_change, False
        return changed

    def exists(self, table: Table) -> bool:
        """Whether a table of this name exists, with any content."""
        return bool(self._nft.list_table(table.name))

    def remove(self, tables: Iterable[Table]) -> None:
        """Delete these tables."""
        for table in filter(self.exists, tables):
            self._nft.run([f"delete table {table.name}"])
