"""Reads and edits foreign nftables tables: those of /etc/nftables.conf and of any other program."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping
from typing import Any, Final

from steersman_common.network.ipfamilies import FAMILIES, IPV4, IPV6, Family
from steersman_net.firewall import marks
from steersman_net.firewall.ruleset import COMMENT, HOOKS, Action, Chain, Rule, Scope, Table, misplaced, narrowest
from steersman_net.kernel.nft import Nftables, NftError
from steersman_net.kernel.ruleset import table_name

Json = Mapping[str, Any]

# Our own tables, and the table in which firewalld drops everything during a reload and in panic mode.
SKIPPED: Final = (*map(table_name, FAMILIES), *map(marks.table_name, FAMILIES), "inet firewalld_policy_drop")
ACTIONS: Final = {
    "drop": Action.DENY,
    "reject": Action.DENY,
    "accept": Action.LEAVE,
    "return": Action.LEAVE,
    "jump": Action.JUMP,
    "goto": Action.JUMP,
}


def has_service_table(nft: Nftables, family: Family) -> bool:
    """Whether the table that enforces NetworkPolicies exists."""
    try:
        return bool(nft.list_objects(f"chain {table_name(family)} ingress-policies"))
    except NftError:
        return False


def filtering_tables(nft: Nftables, families: Iterable[Family]) -> dict[str, set[str]]:
    """The foreign tables that filter these families, each with the names of its base chains. Raises NftError."""
    tables: dict[str, set[str]] = {}
    kinds = {"inet", *(family.ip for family in families)}
    for entry in nft.list_objects("chains"):
        chain = entry.get("chain")
        if (
            chain
            and chain["family"] in kinds
            and _hook(chain)
            and (name := f"{chain['family']} {chain['table']}") not in SKIPPED
        ):
            tables.setdefault(name, set()).add(chain["name"])
    return tables


def _hook(chain: Json) -> str:
    """The hook of a base chain that sees packets while they are marked; "" for any other chain."""
    filters = chain.get("type") == "filter" and chain.get("hook") in HOOKS
    return chain["hook"] if filters and marks.MARK_PRIORITY < chain["prio"] < marks.CLEAR_PRIORITY else ""


def read(nft: Nftables, name: str, base_chains: Iterable[str], underlay: str, families: Collection[Family]) -> Table:
    """Read a table's base chains and the chains that they jump to. Raises NftError.

    Chains are listed one by one: before version 1.1, libnftables can crash when it lists a table with flags as JSON.
    """
    # A chain has one accept rule for both families. Before a rule that drops IPv6, it would override later IPv4 bans.
    family = IPV4 if IPV4 in families and not name.startswith("ip6 ") else IPV6
    chains: dict[str, Chain] = {}
    pending = list(base_chains)
    while pending:
        chain_name = pending.pop()
        if chain_name not in chains:
            chain = chains[chain_name] = parse_chain(nft.list_objects(f"chain {name} {chain_name}"), underlay, family)
            pending += [rule.target for rule in chain.rules if rule.target]
    return Table(name, f"nft list table {name}", chains)


def parse_chain(objects: Iterable[Json], underlay: str, family: Family) -> Chain:
    """Parse the JSON listing of one chain. `underlay` is the node's network interface."""
    chain = Chain()
    for entry in objects:
        if definition := entry.get("chain"):
            chain.hook, chain.policy_drop = _hook(definition), definition.get("policy") == "drop"
        elif rule := entry.get("rule"):
            action, scope, target = _statements(rule["expr"], underlay, family)
            chain.rules.append(Rule(action, scope, target, rule["handle"], ours=rule.get("comment") == COMMENT))
    return chain


def _statements(statements: Iterable[Any], underlay: str, family: Family) -> tuple[Action, Scope, str]:
    """Return the action, scope and jump target of a rule with these JSON statements."""
    action, target, scopes = Action.LOG, "", []
    for statement in statements:
        match statement:
            case {"counter": _} | {"log": _}:
                pass
            case {"limit": dict(limit)} if not limit.get("inv"):
                scopes.append(Scope.BROAD)
            case {"match": {"op": "==" | "in", "left": left, "right": right}}:
                scopes.append(_scope(left, right, underlay, family))
            case {"vmap": {"key": key, "data": {"set": list(pairs)}}}:
                # Use the map's verdict that matches the most packets.
                value, verdict = min(pairs, key=lambda pair: _scope(key, pair[0], underlay, family).value)
                scopes.append(_scope(key, value, underlay, family))
                action, _, target = _statements([verdict], underlay, family)
            case dict() if (verb := next(iter(statement))) in ACTIONS:
                action = ACTIONS[verb]
                target = statement[verb]["target"] if action is Action.JUMP else ""
            case _:
                scopes.append(Scope.SPECIFIC)
    return action, narrowest(scopes), target


def _scope(left: Any, right: Any, underlay: str, family: Family) -> Scope:
    values = right.get("set", [right]) if isinstance(right, dict) else right if isinstance(right, list) else [right]
    match left:
        case {"meta": {"key": "iifname" | "iif"}} if underlay in values:
            return Scope.UNDERLAY
        case {"meta": {"key": "nfproto"}} if family.name.lower() in values:
            return Scope.ALL
        case {"meta": {"key": "protocol"}} if family.ip in values:
            return Scope.ALL
        case {"meta": {"key": "pkttype"}} if "host" in values or "unicast" in values:
            return Scope.BROAD
        case {"meta": {"key": "l4proto"}} | {
            "payload": {"protocol": "ip" | "ip6", "field": "protocol" | "nexthdr"}
        } if any(protocol in values for protocol in ("tcp", "udp", 6, 17)):
            return Scope.BROAD
        case {"ct": {"key": "state"}} if "new" in values:
            return Scope.BROAD
    return Scope.SPECIFIC


def place(nft: Nftables, table: Table, positions: Mapping[str, int]) -> bool:
    """Put the accept rule at exactly these positions, and return whether anything changed. Raises NftError."""
    commands = []
    accept_rule = f'{marks.IS_MARKED} accept comment "{COMMENT}"'
    for name in misplaced(table, positions):
        chain, chain_path = table.chains[name], f"{table.name} {name}"
        commands += [f"delete rule {chain_path} handle {rule.handle}" for rule in chain.rules if rule.ours]
        if name not in positions:
            continue
        if following := chain.foreign_rules[positions[name] :]:
            commands.append(f"insert rule {chain_path} position {following[0].handle} {accept_rule}")
        else:
            commands.append(f"add rule {chain_path} {accept_rule}")
    if commands:
        nft.run(commands)
    return bool(commands)
