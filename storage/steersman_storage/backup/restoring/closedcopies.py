"""Closes the copy of a namespace to the outside, and opens it again.

A copy has the original's credentials and its queued work. So before any of its pods exists, it gets a NetworkPolicy that
allows egress only within the namespace. No policy can keep a pod from its own node, which may run a mail server, the
Ingress proxy or the API. The annotation `INTERNAL_NETWORK` does that, and leaves only the cluster's DNS names.

Policies add up, so any other egress rule would open the copy. The saved policies therefore lose the rules that leave the
namespace, and keep their whole list in the annotation `SAVED_EGRESS`, from which `open_copy` puts it back. All this
needs nothing new from the nodes, so it holds during an upgrade and after a rollback.
"""

from __future__ import annotations

import json
from collections.abc import Sequence
from typing import Final

from steersman.client import AsyncClient
from steersman.document import Document, annotations_of
from steersman.types import Pod
from steersman_common.backups import savedobjects as objects
from steersman_common.network.networkpolicies import INTERNAL_NETWORK
from steersman_common.network.podsources import ALLOWED_SOURCES
from steersman_common.notfound import ignoring
from steersman_common.pods.composereleases import RELEASE
from steersman_common.text.shell import shell_command
from steersman_storage.backup.repository.restic import BackupError
from steersman_storage.backup.restoring import composerecords

POLICIES: Final = "networking.k8s.io/v1/NetworkPolicy"
POLICY_NAME: Final = "steersman-copy"
ORIGINAL: Final = "steersman.io/original-namespace"  # annotation of the closing policy
SAVED_EGRESS: Final = "steersman.io/saved-egress"  # annotation of a restored policy: its `spec.egress`, as JSON
# Closing a namespace would break these, also while they have no pod.
WORKLOADS: Final = (
    "apps/v1/Deployment",
    "apps/v1/StatefulSet",
    "apps/v1/DaemonSet",
    "batch/v1/CronJob",
)


def closing_policy(original: str, copy: str) -> Document:
    annotations = {ORIGINAL: original, INTERNAL_NETWORK: "true"}
    return {
        "apiVersion": "networking.k8s.io/v1",
        "kind": "NetworkPolicy",
        "metadata": {"name": POLICY_NAME, "namespace": copy, "annotations": annotations},
        "spec": {"podSelector": {}, "policyTypes": ["Egress"], "egress": [{"to": [{"podSelector": {}}]}]},
    }


def is_closing_policy(document: Document) -> bool:
    return objects.core_kind(document) == "NetworkPolicy" and ORIGINAL in annotations_of(document)


def _egress(policy: Document) -> list[Document]:
    return (policy.get("spec") or {}).get("egress") or []


def _stays_inside(rule: Document | None) -> bool:
    """Whether an egress rule allows only pods of the policy's own namespace. A rule without peers allows all."""
    peers = (rule or {}).get("to")
    if not peers:
        return False
    return all(peer.get("ipBlock") is None and peer.get("namespaceSelector") is None for peer in peers)


def leaves_namespace(policy: Document) -> bool:
    return not all(map(_stays_inside, _egress(policy)))


def closed(policy: Document) -> Document:
    """Return a policy without the egress rules that leave its namespace."""
    if not leaves_namespace(policy):
        return policy
    annotations = {**(policy["metadata"].get("annotations") or {}), SAVED_EGRESS: json.dumps(_egress(policy))}
    return policy | {
        "metadata": policy["metadata"] | {"annotations": annotations},
        "spec": policy["spec"] | {"egress": list(filter(_stays_inside, _egress(policy)))},
    }


def opened(policy: Document) -> Document:
    """Undo `closed`. If a tool has opened the policy meanwhile, its newer rules stay. Raises BackupError."""
    annotations = dict(policy["metadata"].get("annotations") or {})
    saved = annotations.pop(SAVED_EGRESS, None)
    if saved is None:
        return policy
    try:
        egress = _egress(policy) if leaves_namespace(policy) else json.loads(saved)
    except ValueError:
        name = objects.display_name(policy)
        raise BackupError(f"the annotation {SAVED_EGRESS} of {name} is not JSON: correct or remove it") from None
    return policy | {
        "metadata": policy["metadata"] | {"annotations": annotations},
        "spec": policy["spec"] | {"egress": egress},
    }


def refusal(original: str, namespace: Document, policies: Sequence[Document], workloads: Sequence[str]) -> str | None:
    """Return why an existing namespace cannot take a copy. `workloads` names its workloads and unfinished pods."""
    name = namespace["metadata"]["name"]
    copy_of = next((annotations_of(policy)[ORIGINAL] for policy in policies if is_closing_policy(policy)), None)
    if copy_of not in (None, original):
        return f"the namespace {name} is a copy of {copy_of}"
    if workloads and copy_of is None:
        return f"the namespace {name} already runs {workloads[0]}, which would lose its connections to the outside"
    for policy in policies:
        if leaves_namespace(policy):
            return f"{objects.display_name(policy)} in the namespace {name} would let the copy connect to the outside"
    if ALLOWED_SOURCES in annotations_of(namespace):
        return f"the namespace {name} has the annotation {ALLOWED_SOURCES}, with which pods can bypass policies"
    return None


async def check_target(client: AsyncClient, original: str, existing: Document | None) -> None:
    """Refuse a copy that could not be closed. `existing` is its namespace. Raises ApiError, BackupError."""
    if existing is None:
        return
    name = existing["metadata"]["name"]
    workloads: list[str] = []
    for kind in WORKLOADS:
        workloads += map(objects.display_name, (await client.list(kind, name)).items)
    workloads += [f"pod/{pod.name}" for pod in await client.list(Pod, name) if not pod.finished]
    if reason := refusal(original, existing, (await client.list(POLICIES, name)).items, workloads):
        raise BackupError(f"{reason}. Give --into a new namespace, or restore single claims with --claim")


async def close(client: AsyncClient, original: str, copy: str) -> None:
    """Create the closing policy, unless an earlier run has. Raises ApiError."""
    if not any(map(is_closing_policy, (await client.list(POLICIES, copy)).items)):
        await client.create(closing_policy(original, copy))


def closed_message(copy: str) -> str:
    command = shell_command("steer backup open {}", copy)
    return (
        f"The pods in {copy} can connect only to each other. To let them act on the outside with the original's "
        f"credentials, run `{command}`"
    )


async def open_copy(client: AsyncClient, copy: str) -> bool:
    """Give a copy the policies of its original. Returns whether it was closed. Raises ApiError, BackupError."""
    await client.get("namespaces", copy)
    policies = (await client.list(POLICIES, copy)).items
    reduced = [policy for policy in policies if SAVED_EGRESS in annotations_of(policy)]
    closing = list(filter(is_closing_policy, policies))
    for policy in reduced:
        metadata = {"resourceVersion": policy["metadata"]["resourceVersion"], "annotations": {SAVED_EGRESS: None}}
        patch = {"metadata": metadata, "spec": {"egress": _egress(opened(policy))}}
        await client.patch(POLICIES, policy["metadata"]["name"], patch, copy)
    for record in (await client.list("configmaps", copy, labels=RELEASE)).items:  # a rollback applies their policies
        if (rewritten := composerecords.with_policies(record, opened)) != record:
            await client.patch("configmaps", record["metadata"]["name"], {"binaryData": rewritten["binaryData"]}, copy)
    for policy in closing:  # last, so that the pods never lose their connections to each other
        with ignoring("NotFound"):
            await client.delete(POLICIES, policy["metadata"]["name"], copy, uid=policy["metadata"]["uid"])
    return bool(reduced or closing)
