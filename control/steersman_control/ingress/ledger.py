"""Stores the order of claims on contested hosts and ports, so that a new leader makes the same decisions.

The ledger is a ConfigMap, which the first leader creates before a policy or a webhook can refuse it. If it is missing or
damaged, older objects come first.
"""

from __future__ import annotations

import logging
from itertools import islice
from typing import Final

import msgspec

from steersman import ApiError, AsyncClient
from steersman_common.notfound import or_none
from steersman_control.ingress.upsert import upsert

log = logging.getLogger(__name__)

NAMESPACE, NAME, KEY = "kube-system", "ingress-claims", "claims.json"
MAX_CLAIMS: Final = 25_000  # only the earliest claims are stored, because a ConfigMap holds 1 MiB
MAX_LISTENERS: Final = 5_000  # above this, the next leader decides between ListenerSets by age


class Ledger(msgspec.Struct, frozen=True):
    """The decisions that the next leader needs.

    Attributes:
        seniority: the order in which contested claims were first served (`steersman_control.ingress.ownership`).
        ports: the protocol and the user of each Gateway port (`steersman_control.ingress.gateway.portassignment`).
        proxy_ports: the ports behind the Gateways' own addresses (`steersman_control.ingress.gateway.addresses`).
        listeners: the listeners that ListenerSets hold (`steersman_control.ingress.gateway.listeners`). None before version 0.5.
    """

    seniority: dict[str, int] = {}
    ports: dict[str, str] = {}
    proxy_ports: dict[str, int] = {}
    listeners: frozenset[str] | None = None


class LedgerStore:
    """Reads the ledger, and writes it when it changes."""

    def __init__(self, client: AsyncClient) -> None:
        self._client = client
        self._stored: Ledger | None = None

    async def load(self) -> Ledger | None:
        """Read the ledger. Return None if it is missing or damaged. Raises ApiError."""
        config_map = await or_none(self._client.get("v1/ConfigMap", NAME, NAMESPACE))
        if config_map is None:
            return None
        try:
            self._stored = msgspec.json.decode(config_map.get("data", {}).get(KEY, ""), type=Ledger)
        except msgspec.DecodeError as error:
            log.warning("ignoring the damaged ConfigMap %s/%s: %s", NAMESPACE, NAME, error)
        return self._stored

    async def save(self, ledger: Ledger, *, has_listener_sets: bool = True) -> None:
        """Write the ledger if it changed. A failure is logged, and the next call tries again."""
        ledger = msgspec.structs.replace(ledger, seniority=dict(islice(ledger.seniority.items(), MAX_CLAIMS)))
        needs_no_upgrade = not has_listener_sets and msgspec.structs.replace(ledger, listeners=None) == self._stored
        if needs_no_upgrade or len(ledger.listeners or ()) > MAX_LISTENERS:
            ledger = msgspec.structs.replace(ledger, listeners=None)
        if ledger == self._stored:
            return
        config_map = {
            "apiVersion": "v1",
            "kind": "ConfigMap",
            "metadata": {"name": NAME, "namespace": NAMESPACE},
            "data": {KEY: msgspec.json.encode(ledger, order="deterministic").decode()},
        }
        try:
            await upsert(self._client, config_map)
        except ApiError as error:
            log.warning("cannot write the ConfigMap %s/%s: %s", NAMESPACE, NAME, error)
        else:
            self._stored = ledger
