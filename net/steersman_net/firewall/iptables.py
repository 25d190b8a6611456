"""Reads and edits the table `filter` of iptables and ip6tables, in either backend. Docker and ufw keep their rules there.

The table is edited with iptables' own programs: a rule written with nftables can make it unreadable for them.
"""

from __future__ import annotations

import shlex
from collections.abc import Mapping
from pathlib import Path
from typing import Final

from steersman_common.network.ipfamilies import FAMILIES, Family
from steersman_net.firewall.marks import MARK, MASK
from steersman_net.firewall.programs import run
from steersman_net.firewall.ruleset import COMMENT, Action, Chain, Rule, Scope, Table, misplaced, narrowest
from steersman_net.services.iptables import LOCK_S

NFT: Final = {f"{family.ip} filter": f"{family.ip}tables-nft" for family in FAMILIES}  # programs by nftables table
LEGACY: Final = {family: f"{family.ip}tables-legacy" for family in FAMILIES}
BUILT_IN: Final = {"INPUT": "input", "FORWARD": "forward", "OUTPUT": "output"}
ACCEPT_RULE: Final = f'-m mark --mark {MARK:#x}/{MASK:#x} -m comment --comment "{COMMENT}" -j ACCEPT'
ACTIONS: Final = {
    "DROP": Action.DENY,
    "REJECT": Action.DENY,
    "ACCEPT": Action.LEAVE,
    "RETURN": Action.LEAVE,
    "LOG": Action.LOG,
    "NFLOG": Action.LOG,
    "": Action.LOG,
}


def legacy_in_use(family: Family) -> bool:
    """Whether iptables-legacy has a filter table in this thread's network namespace. Listing it would create one."""
    try:
        return "filter" in Path(f"/proc/thread-self/net/{family.ip}_tables_names").read_text(encoding="ascii").split()
    except OSError:
        return False


def save(backend: str) -> str:
    """The table's rules, without counters. Raises NetworkError."""
    return run(backend, "--wait", str(LOCK_S), "--list-rules")


def parse(backend: str, listing: str, underlay: str) -> Table:
    """Parse the output of `save`. `underlay` is the node's network interface."""
    chains: dict[str, Chain] = {}
    for line in listing.splitlines():
        match _words(line):
            case ["-P", name, policy]:
                chains[name] = Chain(BUILT_IN.get(name, ""), policy == "DROP")
            case ["-N", name]:
                chains[name] = Chain()
            case ["-A", name, *words] if name in chains:
                chains[name].rules.append(_rule(words, underlay))
    return Table(backend, f"{backend} -S", chains)


def _words(line: str) -> list[str]:
    try:
        return shlex.split(line) if '"' in line else line.split()  # shlex is slow, and a ban list can be long
    except ValueError:  # a comment with a line break
        return line.split()


def _rule(words: list[str], underlay: str) -> Rule:
    end = next((index for index, word in enumerate(words) if word in ("-j", "-g")), len(words))
    conditions, target = words[:end], "".join(words[end + 1 : end + 2])
    # A negation ("!") shifts the option-value pairs. `_scope` does not know "!", so such a rule counts as SPECIFIC.
    scopes = [_scope(option, value, underlay) for option, value in zip(conditions[::2], conditions[1::2], strict=False)]
    action = ACTIONS.get(target, Action.JUMP)
    return Rule(action, narrowest(scopes), target if action is Action.JUMP else "", ours=COMMENT in conditions)


def _scope(option: str, value: str, underlay: str) -> Scope:
    match option, value:
        case ("-m", "comment" | "limit" | "conntrack" | "state" | "addrtype" | "tcp" | "udp") | ("--comment", _):
            return Scope.ALL
        case "--dst-type", "LOCAL":  # ufw returns these from the chain in which it drops all other packets
            return Scope.ALL
        case ("--limit" | "--limit-burst", _) | ("-p", "tcp" | "udp"):
            return Scope.BROAD
        case "--ctstate" | "--state", states if "NEW" in states.split(","):
            return Scope.BROAD
        case "-i", interface if interface == underlay:
            return Scope.UNDERLAY
    return Scope.SPECIFIC


def place(table: Table, positions: Mapping[str, int]) -> bool:
    """Put the accept rule at exactly these positions, and return whether anything changed. Raises NetworkError."""
    lines = []
    for name in misplaced(table, positions):
        lines += [f"-D {name} {ACCEPT_RULE}" for rule in table.chains[name].rules if rule.ours]
        if name in positions:
            lines.append(f"-I {name} {positions[name] + 1} {ACCEPT_RULE}")
    if lines:
        script = "\n".join(("*filter", *lines, "COMMIT", ""))
        run(f"{table.name}-restore", "--noflush", "--wait", str(LOCK_S), script=script)
    return bool(lines)
