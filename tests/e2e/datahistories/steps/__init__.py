"""The actions of a history: a user's commands, each with the result that the user expects, and the world's events."""

from tests.e2e.datahistories.steps import (
    advice,
    applications,
    backups,
    claims,
    damage,
    databases,
    deadnodes,
    failover,
    fulldisks,
    handmade,
    hosts,
    operated,
    powercuts,
    pruning,
    recoveries,
    volumes,
)

__all__ = [
    "advice",
    "applications",
    "backups",
    "claims",
    "damage",
    "databases",
    "deadnodes",
    "failover",
    "fulldisks",
    "handmade",
    "hosts",
    "operated",
    "powercuts",
    "pruning",
    "recoveries",
    "volumes",
]
