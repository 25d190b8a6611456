"""Merges the ports of Ingresses and Gateways. Each object that asks for a port gets a filter chain on it."""

from __future__ import annotations

from collections.abc import Iterable

from msgspec.structs import replace

from steersman.types.proxy import Chain, Port


def merged(ports: Iterable[Port]) -> tuple[Port, ...]:
    """Merge the ports that have the same number and protocol.

    Among chains with the same server names, the first wins, unless it terminates TLS without a certificate and a later
    chain has one.
    """
    first: dict[tuple[int, str], Port] = {}
    chains: dict[tuple[int, str], dict[tuple[str, ...], Chain]] = {}
    for port in ports:
        first.setdefault((port.number, port.protocol), port)
        by_names = chains.setdefault((port.number, port.protocol), {})
        for chain in port.chains:
            existing = by_names.get(chain.server_names)
            if existing is None or (chain.certificates and not existing.certificates and existing.tls):
                by_names[chain.server_names] = chain
    return tuple(replace(first[key], chains=tuple(chains[key].values())) for key in sorted(chains))
