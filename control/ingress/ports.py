"""Merges the ports of Ingresses and Gateways. Each object that asks for a port gets a filter chain on it."""

from __future__ import annotations

from collections.abc import Iterable

from msgspec.structs import replace

from steersman.types.proxy import Chain, Port


def merged(ports: Iterable[Port]) -> tuple[Port, ...]:
    """One port of each number. Of two chains for the same names the first wins, except that one with a certificate wins
    over one without.
    """
    first: dict[tuple[int, str], Port] = {}
    chains: dict[tuple[int, str], dict[tuple[str, ...], Chain]] = {}
    for port in ports:
        first.setdefault((port.number, port.protocol), port)
        by_names = chains.setdefault((port.number, port.protocol), {})
        for chain in port.chains:
            other = by_names.get(chain.server_names)
            if other is None or (chain.certificates and not other.certificates and other.tls):
                by_names[chain.server_names] = chain
    return tuple(replace(first[place], chains=tuple(chains[place].values())) for place in sorted(chains))
