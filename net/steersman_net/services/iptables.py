"""The proxy mode `iptables`: Services' addresses are translated by chains of iptables' table `nat`, all named ST-….

The rest of the work for Services stays with nftables: masquerading, refusals, host ports, NetworkPolicies.
`iptables-restore` takes each change as a whole. The chains are rewritten when the agent starts and whenever somebody
else changed the rules.
"""

from __future__ import annotations

import subprocess
from collections.abc import Collection, Iterable, Mapping

from steersman_common.network.podencryption import WIREGUARD_PORTS
from steersman_net.kernel.links import NetworkError
from steersman_net.kernel.ruleset import NAMES, Delta, Element, Rules, RuleTable
from steersman_net.kernel.servicesyntax import IPTABLES

SERVICES, NODE_PORTS = "ST-SERVICES", "ST-NODEPORTS"
DISPATCH = {"services": SERVICES, "nodeports": NODE_PORTS, "externals": SERVICES}
JUMPS = tuple(
    f"{hook} {rule}"
    for hook in ("PREROUTING", "OUTPUT")
    for rule in (f"-j {SERVICES}", f"-m addrtype --dst-type LOCAL -j {NODE_PORTS}")
)
LOCK_S = 5  # how long to wait for the xtables lock


def split_rules(rules: Rules) -> tuple[Rules, Rules]:
    """Split a Service's rules into the part for iptables and the part that stays with nftables."""
    dispatch = {element: value for element, value in rules.elements.items() if element[0] in DISPATCH}
    others = {element: value for element, value in rules.elements.items() if element[0] not in DISPATCH}
    return Rules(rules.chains, {}, dispatch), Rules(elements=others, targets=rules.targets)


def external_rules(address: str) -> Rules:
    """Return the rules that serve node ports at a node's external address; see `steersman_net.services.external`."""
    chain = IPTABLES.name("node", address)
    tunnel = f"-p udp -m multiport --sports {','.join(map(str, WIREGUARD_PORTS))} -j RETURN"
    return Rules({chain: (tunnel, f"-j {NODE_PORTS}")}, elements={("externals", address): f"goto {chain}"})


def commands(delta: Delta) -> tuple[str, ...]:
    """Return the iptables-restore lines that apply a delta."""
    lines = [f":{name} - [0:0]" for name in (*delta.written, *delta.removed_chains)]  # create or flush chains
    lines += [f"-D {_dispatch(element, value)}" for element, value in delta.removed.items()]
    lines += [f"-A {name} {rule}" for name, rules in delta.written.items() for rule in rules]
    lines += [f"-A {_dispatch(element, value)}" for element, value in delta.added.items()]
    return *lines, *(f"-X {name}" for name in delta.removed_chains)


def _dispatch(element: Element, value: str) -> str:
    """Return the rule that leads to a port's chain, for an element of nftables' maps."""
    container, key = element
    if container == "externals":
        return f"{SERVICES} -d {key}/32 -j {value.removeprefix('goto ')}"
    *address, protocol, port = key.split(" . ")
    name, destination = NAMES[int(protocol)], f"-d {address[0]}/32 " if address else ""
    return f"{DISPATCH[container]} {destination}-p {name} -m {name} --dport {port} -g {value.removeprefix('goto ')}"


class Iptables:
    """The desired iptables rules. Call `commit` and `repair` in a thread in the host's network namespace."""

    def __init__(self) -> None:
        self._table = RuleTable(commands)
        self._complete = False  # whether the kernel has the whole table
        self._seen: list[str] = []  # our lines as iptables prints them, after the last commit

    def apply(self, changes: Mapping[str, Rules]) -> tuple[str, ...]:
        """Update the rules of some Services; return what to commit."""
        return self._table.apply(changes).commands

    def invalidate(self) -> None:
        """Make the next commit rewrite all rules, because another program may have changed them."""
        self._complete = False

    def commit(self, lines: Collection[str]) -> None:
        """Write the changed chains. Raises NetworkError when iptables refuses."""
        if self._complete and not lines:
            return
        was_complete, self._complete = self._complete, False
        if was_complete:
            _restore(lines)
        else:
            self._write_all()
        self._complete, self._seen = True, _saved_lines()

    def repair(self) -> bool:
        """Rewrite everything if somebody else changed it; return whether that happened. Raises NetworkError."""
        if not self._complete or _saved_lines() == self._seen:
            return False
        self._complete = False
        self.commit(())
        return True

    def _write_all(self) -> None:
        desired = self._table.chains
        stale = [name for name in _existing_chains() if name not in desired and name not in DISPATCH.values()]
        flushed = [f":{name} - [0:0]" for name in (SERVICES, NODE_PORTS, *stale)]
        _restore([*flushed, *self._table.everything(), *(f"-X {name}" for name in stale)])
        for jump in JUMPS:
            if _run("iptables", "-t", "nat", "-C", *jump.split()).returncode != 0:
                _restore([f"-A {jump}"])


def remove() -> None:
    """Remove everything, for a switch to another proxy mode."""
    if chains := _existing_chains():
        jumps = [jump for jump in JUMPS if _run("iptables", "-t", "nat", "-C", *jump.split()).returncode == 0]
        _restore(
            [f":{name} - [0:0]" for name in chains]
            + [f"-D {jump}" for jump in jumps]
            + [f"-X {name}" for name in chains]
        )


def _saved_lines() -> list[str]:
    """Return the lines of `iptables-save` that mention our chains."""
    try:
        return [line for line in _run("iptables-save", "-t", "nat").stdout.splitlines() if "ST-" in line]
    except FileNotFoundError:
        return []


def _existing_chains() -> list[str]:
    return [line.split()[0].removeprefix(":") for line in _saved_lines() if line.startswith(":ST-")]


def _restore(lines: Iterable[str]) -> None:
    text = "\n".join(("*nat", *lines, "COMMIT", ""))
    try:
        result = _run("iptables-restore", "--noflush", "--wait", str(LOCK_S), script=text)
    except FileNotFoundError:
        raise NetworkError("iptables is not installed: install it, or choose another --proxy-mode") from None
    if result.returncode != 0:
        raise NetworkError(f"iptables rejected the rules: {result.stderr.strip()[:300]}")


def _run(*argv: str, script: str = "") -> subprocess.CompletedProcess[str]:
    return subprocess.run(argv, input=script, capture_output=True, text=True, check=False)
