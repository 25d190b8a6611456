"""How a PythonPolicy's failure shows in messages and in its status."""

from __future__ import annotations

import re
from typing import Final

from steersman.document import Document
from steersman_common.text.shell import shell_command

FAILURE: Final = re.compile(r"policy '(?P<policy>[\w.-]{1,253})' \(\w{1,999}\) failed: ")  # finds a `failure_message`
FILTERED: Final = re.compile(r" \(policy '(?P<policy>[\w.-]{1,253})'\)")  # finds a `filter_message`


def filter_message(policy: str, reason: str) -> str:
    """Say why a node filter keeps a pod off a node."""
    return f"{reason} (policy {policy!r})"


def failure_message(policy: str, function: str, error: Exception) -> str:
    """Say why a request was refused or a pod is pending."""
    return f"policy {policy!r} ({function}) failed: {error}"


def how_to_repair(policy: str) -> str:
    """Say what ends a policy's failures."""
    delete = shell_command("steer delete pythonpolicy {}", policy)
    return f"correct the policy's file and repeat `steer policy apply`, or remove it with `{delete}`"


def reported_failure(policy: Document) -> str | None:
    """Return the failure in a policy's status."""
    for condition in (policy.get("status") or {}).get("conditions", ()):
        if condition["type"] == "Working" and condition["status"] == "False":
            return str(condition.get("message") or "it failed")
    return None
