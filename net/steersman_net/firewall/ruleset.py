"""Models another program's (foreign) firewall table, and places our rule that accepts cluster traffic. Pure.

The rule overrides only what a firewall denies by default: a chain's drop policy, or a catch-all drop or reject. It goes
directly before that, so the administrator's specific rules (a banned address, a blocked port) keep their effect.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import Enum, auto
from typing import Final

COMMENT: Final = "steersman: accept cluster traffic"  # identifies our rule
HOOKS: Final = ("input", "forward", "output")


class Action(Enum):
    """What a rule does with the packets that it matches."""

    DENY = auto()  # drop or reject
    JUMP = auto()
    LEAVE = auto()  # accept or return
    LOG = auto()  # log or count; the packet continues unchanged
    OTHER = auto()


class Scope(Enum):
    """Which packets a rule matches, from the widest to the narrowest."""

    ALL = 0
    BROAD = 1  # all of TCP or UDP, all new connections, or any up to a rate
    UNDERLAY = 2  # all that arrive on the node's network interface
    SPECIFIC = 3  # by address, port or anything else


@dataclass(frozen=True, slots=True)
class Rule:
    """A firewall rule.

    `handle` is its nftables handle, and `ours` marks the rule that accepts the cluster's traffic.
    """

    action: Action
    scope: Scope = Scope.ALL
    target: str = ""
    handle: int = 0
    ours: bool = False


@dataclass(slots=True)
class Chain:
    """A firewall chain. `hook` is empty unless it is a base chain."""

    hook: str = ""
    policy_drop: bool = False
    rules: list[Rule] = field(default_factory=list)

    @property
    def foreign_rules(self) -> list[Rule]:
        return [rule for rule in self.rules if not rule.ours]


@dataclass(frozen=True, slots=True)
class Table:
    """A firewall table. `name` is its name in the firewall's tool, and `list_command` prints its rules."""

    name: str
    list_command: str
    chains: Mapping[str, Chain]

    def owner(self, hook: str) -> str:
        """The program whose rules these are, as far as chain names tell; otherwise the table's name."""
        if self.name == "inet firewalld" or "INPUT_ZONES" in self.chains:
            return "firewalld"
        if "ufw-user-input" in self.chains or "ufw6-user-input" in self.chains:
            return "ufw"
        if hook == "forward" and "DOCKER" in self.chains:
            return f"Docker's rules in {self.name}"
        return self.name if self.name.startswith(("iptables", "ip6tables")) else f"nftables table {self.name}"

    def can_deny(self, hook: str) -> bool:
        """Whether any packet can be denied at this hook, by default or by a specific rule."""
        pending = [name for name, chain in self.chains.items() if chain.hook == hook]
        seen = set(pending)
        while pending:
            chain = self.chains[pending.pop()]
            if chain.policy_drop or any(rule.action is Action.DENY for rule in chain.rules):
                return True
            targets = {rule.target for rule in chain.rules if rule.target in self.chains} - seen
            seen |= targets
            pending += targets
        return False


def narrowest(scopes: list[Scope]) -> Scope:
    """The scope of a rule with these conditions."""
    return max(scopes, key=lambda scope: scope.value, default=Scope.ALL)


def default_denials(table: Table, hooks: tuple[str, ...] = HOOKS) -> dict[str, int]:
    """The chains that deny by default, each with the number of foreign rules that must stay before our rule."""
    positions: dict[str, int] = {}
    for name, chain in table.chains.items():
        if chain.hook in hooks:
            _find_denials(table, name, chain.hook, positions)
    return positions


def misplaced(table: Table, positions: Mapping[str, int]) -> list[str]:
    """The chains in which our rule is missing, at another position, duplicated, or no longer needed."""
    return [
        name
        for name, chain in table.chains.items()
        if [index for index, rule in enumerate(chain.rules) if rule.ours]
        != ([positions[name]] if name in positions else [])
    ]


def _find_denials(table: Table, name: str, hook: str, positions: dict[str, int]) -> None:
    """Record in `positions` where a chain, and the chains that it jumps to, deny by default."""
    chain = table.chains[name]
    rules = chain.foreign_rules
    effects = [_effect(table, rule, hook) for rule in rules]
    position = len(rules) if chain.policy_drop else None
    for index, effect in enumerate(effects):
        if effect is Action.JUMP:
            _find_denials(table, rules[index].target, hook, positions)  # the kernel allows no loops
        elif effect is Action.DENY:
            position = index
            break
        elif effect is Action.LEAVE:
            position = index if chain.policy_drop else None  # returning from a base chain applies its policy
            break
    if position is not None:
        while position and effects[position - 1] is Action.LOG:  # or the accepted packets would be logged as blocked
            position -= 1
        positions[name] = position


def _effect(table: Table, rule: Rule, hook: str) -> Action:
    """Return a rule's action on general traffic.

    A jump to a chain that only logs, or that denies at once, has that chain's action.
    """
    if rule.scope is Scope.SPECIFIC or (rule.scope is Scope.UNDERLAY and hook != "input"):
        return Action.OTHER
    if rule.action is Action.LEAVE and rule.scope is not Scope.ALL:
        return Action.OTHER
    if rule.action is not Action.JUMP:
        return rule.action
    if rule.target not in table.chains:
        return Action.OTHER
    effects = (_effect(table, inner, hook) for inner in table.chains[rule.target].foreign_rules)
    first = next((effect for effect in effects if effect is not Action.LOG), Action.LOG)
    return first if first in (Action.LOG, Action.DENY) else Action.JUMP
