"""Checks of policies and of users' access."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from installer.upgradecheck.state import Affected, Cluster
from steersman_common.text.shell import shell_command

KINDS: Final = ("pythonpolicies.steersman.io",)


def disabled_policies(cluster: Cluster) -> Iterator[Affected]:
    """Find the PythonPolicies that were turned off after failures, and that would run again."""
    for policy in cluster.all("pythonpolicies"):
        name, generation = policy["metadata"]["name"], policy["metadata"].get("generation", 1)
        for condition in (policy.get("status") or {}).get("conditions", ()):
            is_current = condition.get("observedGeneration") == generation
            if is_current and (condition["type"], condition["status"]) == ("Working", "False"):
                failure = condition.get("message", "").rpartition("until its source changes: ")[2]
                command = shell_command(
                    "steer get pythonpolicy {} -o {} >> {} && steer delete pythonpolicy {}",
                    name,
                    "jsonpath={.spec.source}",
                    f"{name}.saved.py",
                    name,
                )
                yield Affected(f"pythonpolicy/{name} ({failure}): {command}", breaks=True)
