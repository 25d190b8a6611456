"""How a PythonPolicy's faults show in messages, in its status and in its spec."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from typing import Final, NamedTuple

from steersman.document import Document
from steersman.v1.objects_pb2 import KindInfo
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


def admission_functions(policy: Document) -> list[Document]:
    """Return the functions that see writes."""
    return [function for function in policy["spec"]["functions"] if function["role"] in ("validate", "mutate")]


class UnknownResource(NamedTuple):
    """A name in a function's decorator that no request has. `meant` is the full name of a resource that it resembles."""

    function: str
    resource: str
    meant: str | None

    def __str__(self) -> str:
        fix = f"write {self.meant!r}" if self.meant else "name a resource of this cluster, such as 'deployments.apps'"
        return f"{self.function} is never called for {self.resource!r}: {fix}"


def unknown_resources(policy: Document, kinds: Sequence[KindInfo]) -> Iterator[UnknownResource]:
    """Find the names in a policy that are not the full name of one of the cluster's resources."""
    full_names: dict[str, str] = {}
    served = set()
    for kind in reversed(kinds):
        group = kind.api_version.rpartition("/")[0]
        full_name = f"{kind.plural}.{group}" if group else kind.plural
        served.add(full_name)
        full_names |= dict.fromkeys((full_name, kind.plural, kind.singular, *kind.short_names), full_name)
    for function in admission_functions(policy):
        for resource in function.get("resources", ()):
            if resource not in served:
                yield UnknownResource(function["name"], resource, full_names.get(resource.lower()))
