"""Rules of nftables as data, grouped by owner, and the commands that lead from one state to another.

A `Rules` holds the chains, sets and elements of one owner: a Service, a pod's host ports or a NetworkPolicy.
`RuleTable` holds the current rules of all owners, and computes the transaction for each change.
"""

from __future__ import annotations

import hashlib
import re
from collections import Counter
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from functools import partial

from steersman_common.network.ipfamilies import IPV4, Family

NAME_LIMIT = 100  # characters of a chain's name; libnftables allows 128
PROTOCOLS = {"TCP": 6, "UDP": 17, "SCTP": 132}
NAMES = {number: name.lower() for name, number in PROTOCOLS.items()}

_INVALID_CHARACTER = re.compile(r"[^A-Za-z0-9/_.-]")  # in nftables identifiers; valid object names have none

Element = tuple[str, str]  # a map or set of the table, and a key in it
Rule = str


@dataclass(frozen=True, slots=True)
class Rules:
    """All rules of one owner.

    Attributes:
        chains: rules by chain name; names are unique among owners.
        sets: the definition of each of this owner's sets, by name. Other owners may add elements to them.
        elements: value by (map or set, key); the value is "" in a set and a verdict in a map.
        targets: (protocol number, address, port) of every endpoint that packets may be sent to.
    """

    chains: Mapping[str, tuple[Rule, ...]] = field(default_factory=dict)
    sets: Mapping[str, str] = field(default_factory=dict)
    elements: Mapping[Element, str] = field(default_factory=dict)
    targets: frozenset[tuple[int, str, int]] = frozenset()


NO_RULES = Rules()


def table_name(family: Family) -> str:
    """Return the name of the table that has a family's rules."""
    return f"{family.ip} steersman"


def any_link(names: Iterable[str]) -> str:
    """Return the operand of `iifname` or `oifname` that matches these links."""
    return "{ " + ", ".join(f'"{name}"' for name in names) + " }"


def any_range(cidrs: Sequence[str]) -> str:
    """Return the operand of `ip saddr` or `ip daddr` that matches these ranges."""
    return cidrs[0] if len(cidrs) == 1 else "{ " + ", ".join(cidrs) + " }"


def unique_name(prefix: str, *parts: object) -> str:
    """Return a readable name for a chain or set. A hash keeps truncated names unique."""
    text = "/".join(str(part) for part in parts)
    digest = hashlib.sha256(text.encode()).hexdigest()[:8]
    return f"{prefix}-{_INVALID_CHARACTER.sub('_', text[:NAME_LIMIT])}-{digest}"


@dataclass(frozen=True, slots=True)
class Change:
    """A transaction, and what it means for connections.

    Attributes:
        commands: the transaction's nftables commands.
        dropped: the endpoints that no rule routes to any more.
        opened: the newly served destinations: protocol, address ("": any of the host's) and port.
    """

    commands: tuple[str, ...]
    dropped: frozenset[tuple[int, str, int]]
    opened: frozenset[tuple[int, str, int]]


class RuleTable:
    """The rules of all owners.

    Two owners may claim one key (a duplicate external address, or a ClusterIP that moves between Services in one view).
    The first owner by name wins, and the next takes over when it is removed. `commands` turns a `Delta` into commands,
    by default for the nftables table of `family`.
    """

    def __init__(self, commands: Callable[[Delta], tuple[str, ...]] | None = None, family: Family = IPV4) -> None:
        self._commands = commands or partial(nft_commands, table_name(family))
        self._rules: dict[str, Rules] = {}
        self._owners: dict[Element, dict[str, str]] = {}
        self._senders: Counter[tuple[int, str, int]] = Counter()  # how many owners route to each endpoint

    @property
    def chains(self) -> dict[str, tuple[Rule, ...]]:
        """Rules by chain name."""
        return {name: lines for rules in self._rules.values() for name, lines in rules.chains.items()}

    @property
    def sets(self) -> dict[str, str]:
        """Definitions of the sets, by name."""
        return {name: definition for rules in self._rules.values() for name, definition in rules.sets.items()}

    @property
    def elements(self) -> dict[Element, str]:
        """Value by map or set and key."""
        return {element: self._winner(element) for element in self._owners}

    def _winner(self, element: Element) -> str:
        owners = self._owners[element]
        return owners[min(owners)]

    def everything(self) -> tuple[str, ...]:
        """Return the commands that write all rules into an empty table."""
        return self._commands(Delta(added_sets=self.sets, written=self.chains, added=self.elements))

    def __contains__(self, key: str) -> bool:
        return key in self._rules

    def apply(self, changes: Mapping[str, Rules]) -> Change:
        """Apply the new rules of some owners (`NO_RULES` for one that is gone)."""
        delta = Delta()
        before: dict[Element, str | None] = {}
        dropped: set[tuple[int, str, int]] = set()
        for key, new in changes.items():
            old = self._rules.get(key, NO_RULES)
            if old == new:
                continue
            self._senders.update(new.targets)
            self._senders.subtract(old.targets)
            dropped |= old.targets - new.targets
            _compare(old, new, delta)
            for element in (*old.elements, *new.elements):
                if element not in before:
                    before[element] = self._winner(element) if element in self._owners else None
            for element in old.elements:
                owners = self._owners[element]
                del owners[key]
                if not owners:
                    del self._owners[element]
            for element, value in new.elements.items():
                self._owners.setdefault(element, {})[key] = value
            if new == NO_RULES:
                del self._rules[key]
            else:
                self._rules[key] = new
        for element, old_value in before.items():
            new_value = self._winner(element) if element in self._owners else None
            if old_value == new_value:
                continue
            if old_value is not None:
                delta.removed[element] = old_value
            if new_value is not None:
                delta.added[element] = new_value
        dropped = {target for target in dropped if self._senders[target] <= 0}
        for target in dropped:
            del self._senders[target]
        return Change(self._commands(delta), frozenset(dropped), frozenset(_destinations(delta.added)))

    def endpoints(self, protocols: Collection[int]) -> frozenset[tuple[int, str, int]]:
        """Return all endpoints of these protocols."""
        return frozenset(target for target in self._senders if target[0] in protocols)


@dataclass(frozen=True, slots=True)
class FixedChain:
    """A chain that does not depend on the cluster's objects. `hook` is empty unless it is a base chain."""

    hook: str
    rules: tuple[Rule, ...]


@dataclass(frozen=True, slots=True)
class Table:
    """The desired content of an nftables table.

    Attributes:
        chains: the fixed chains, each after those that it jumps to.
        containers: the type of each fixed set or map, by name.
        optional: the network also starts on a kernel that does not support this table.
    """

    name: str
    chains: Mapping[str, FixedChain]
    containers: Mapping[str, str] = field(default_factory=dict)
    rules: RuleTable = field(default_factory=RuleTable)
    optional: bool = False


def _destinations(elements: Iterable[Element]) -> Iterator[tuple[int, str, int]]:
    for container, key in elements:
        if container in ("services", "hostports"):
            address, protocol, port = key.split(" . ")
            yield int(protocol), address, int(port)
        elif container == "nodeports":
            protocol, port = key.split(" . ")
            yield int(protocol), "", int(port)


@dataclass(slots=True)
class Delta:
    """The difference between two states of the table."""

    added_sets: dict[str, str] = field(default_factory=dict)
    removed_sets: list[str] = field(default_factory=list)
    written: dict[str, tuple[Rule, ...]] = field(default_factory=dict)
    removed_chains: list[str] = field(default_factory=list)
    added: dict[Element, str] = field(default_factory=dict)
    removed: dict[Element, str] = field(default_factory=dict)


def _compare(old: Rules, new: Rules, delta: Delta) -> None:
    for name, definition in new.sets.items():
        if old.sets.get(name) != definition:
            delta.added_sets[name] = definition
    changed_sets = {name for name, definition in old.sets.items() if new.sets.get(name) != definition}
    delta.removed_sets += changed_sets
    for name, rules in new.chains.items():
        if old.chains.get(name) != rules or any(f"@{changed}" in rule for changed in changed_sets for rule in rules):
            delta.written[name] = rules
    delta.removed_chains += [name for name in old.chains if name not in new.chains]


def nft_commands(table: str, delta: Delta) -> tuple[str, ...]:
    """Return a delta's commands, ordered so that nothing is deleted while in use or used before it exists."""
    lines: list[str] = [_elements(table, "delete", removed) for removed in _grouped(delta.removed, values=False)]
    for name in (*delta.written, *delta.removed_chains):
        lines += [f"add chain {table} {name}", f"flush chain {table} {name}"]
    lines += [f"delete chain {table} {name}" for name in delta.removed_chains]
    lines += [f"delete set {table} {name}" for name in delta.removed_sets]
    lines += [f"add set {table} {name} {{ {definition} }}" for name, definition in delta.added_sets.items()]
    for name, rules in delta.written.items():
        lines += [f'add rule {table} {name} {rule} comment "{fingerprint(rule)}"' for rule in rules]
    lines += [_elements(table, "add", added) for added in _grouped(delta.added, values=True)]
    return tuple(lines)


def _grouped(elements: Mapping[Element, str], *, values: bool) -> list[tuple[str, list[str]]]:
    groups: dict[str, list[str]] = {}
    for (container, key), value in elements.items():
        groups.setdefault(container, []).append(f"{key} : {value}" if values and value else key)
    return sorted(groups.items())


def _elements(table: str, verb: str, group: tuple[str, list[str]]) -> str:
    container, elements = group
    return f"{verb} element {table} {container} {{ {', '.join(elements)} }}"


def fingerprint(rule: Rule) -> str:
    """Return the hash that a rule has as its comment, so that the kernel's rules can be compared without parsing."""
    return hashlib.sha256(rule.encode()).hexdigest()[:12]
