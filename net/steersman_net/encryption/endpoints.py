"""Finds the address at which each WireGuard peer answers. Pure.

A node may have several candidates, of which the first is its own address (`steersman_common.network.nat`). While a
peer has no session, they are tried in turn.

A peer with a session is left alone: the kernel follows the source of its packets, which is the only way to reach a node
behind NAT. A wrong candidate is harmless, because only the holder of the peer's key can answer.

Our keepalives postpone an idle peer's own. So only the self-test's packets, or other traffic, make it answer soon. A
peer that was wrongly taken for silent stops getting our keepalives, and its next one leads the kernel back to it.
"""

from __future__ import annotations

import math
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Final

from steersman_net.kernel.wireguard import KEEPALIVE_S, Contact

TRY_S: Final = 9.0  # WireGuard repeats a handshake every five seconds
SESSION_S: Final = 180.0  # WireGuard renews a session that is in use after two minutes, and drops it after three
SETTLED_PERIOD_S: Final = 30.0  # reading a large cluster's peers is slow


@dataclass(slots=True)
class _Search:
    """The state of one peer. Times are monotonic, so that a jump of the wall clock ends no session."""

    candidates: Sequence[str]
    tried_at: float
    received_bytes: int
    session_end: float


class Endpoints:
    """The search on one WireGuard interface. Peers are identified by their public keys."""

    def __init__(self) -> None:
        self._searches: dict[str, _Search] = {}
        self._candidates: Mapping[str, Sequence[str]] = {}
        self._due = -math.inf
        self._has_choice = False

    def has_session(self, key: str, now: float) -> bool:
        """Whether a peer has been heard lately, or had been when the peers were last read."""
        session_end = self._searches[key].session_end if key in self._searches else -math.inf
        return session_end > (now if self._has_choice else -math.inf)

    def is_due(self, candidates: Mapping[str, Sequence[str]], now: float) -> bool:
        """Whether `advance` should be called. Most clusters have no peer with a choice, and need it only after a change."""
        return candidates != self._candidates or (self._has_choice and now >= self._due)

    def advance(
        self, candidates: Mapping[str, Sequence[str]], contacts: Mapping[str, Contact], now: float, wall_time: float
    ) -> dict[str, str]:
        """Return the peers that should get another endpoint now."""
        # A node that is not Ready has no candidates, and may return with others.
        self._searches = {key: search for key, search in self._searches.items() if key in contacts}
        self._candidates, self._due = candidates, now + SETTLED_PERIOD_S
        self._has_choice = any(
            len(addresses) > 1 or (key in contacts and contacts[key].endpoint not in addresses)
            for key, addresses in candidates.items()
        )
        changes = {}
        for key, addresses in candidates.items():
            if (contact := contacts.get(key)) is None:  # not added yet
                self._due = now
                continue
            if key not in self._searches:
                age_s = max(0.0, wall_time - contact.handshake) if contact.handshake else math.inf
                self._searches[key] = _Search(addresses, now, contact.received_bytes, now - age_s + SESSION_S)
            search = self._searches[key]
            if contact.received_bytes != search.received_bytes:
                search.received_bytes = contact.received_bytes
                search.session_end = now + SESSION_S if contact.handshake else -math.inf
            former, search.candidates = search.candidates, addresses
            if set(addresses) - set(former):  # the node may have moved, so its session counts only if it is heard again
                search.session_end = min(search.session_end, now + KEEPALIVE_S)
            if search.session_end <= now:
                search.session_end = -math.inf
            self._due = min(self._due, search.session_end)
            # A host that has moved to a private network still answers at its public address.
            if contact.endpoint == former[0] and contact.endpoint not in addresses:
                changes[key] = addresses[0]
            elif not self.has_session(key, now) and now - search.tried_at >= TRY_S:
                changes[key] = _after(contact.endpoint, addresses)
            else:
                continue
            search.tried_at = now
        return {key: address for key, address in changes.items() if address != contacts[key].endpoint}


def _after(endpoint: str, addresses: Sequence[str]) -> str:
    return addresses[(addresses.index(endpoint) + 1) % len(addresses)] if endpoint in addresses else addresses[0]
