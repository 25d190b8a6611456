"""Checks of policies and of users' access."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress
from typing import Final

from steersman.client import AsyncClient
from steersman.document import Document
from steersman.errors import ApiError
from steersman_common.pods import confinement
from steersman_common.pods.securitystandards import BASELINE, PRIVILEGED
from steersman_common.text.shell import shell_command
from steersman_installer.upgradecheck.state import Affected, Cluster

KINDS: Final = (
    "pythonpolicies.steersman.io",
    "clusterroles.rbac.authorization.k8s.io",
    "roles.rbac.authorization.k8s.io",
    "rolebindings.rbac.authorization.k8s.io",
)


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


def unconfined_users(cluster: Cluster) -> Iterator[Affected]:
    """Find the namespaces whose users from `steer user add` can reach the nodes, without the owner having said so."""
    levels = {item["metadata"]["name"]: confinement.level_of(item) for item in cluster.all("namespaces")}
    for namespace, roles in _pod_roles(cluster).items():
        level = levels.get(namespace, PRIVILEGED)  # a deleted namespace needs no choice
        if level == PRIVILEGED:
            continue
        trust = f"To trust them: {confinement.label_command(namespace, PRIVILEGED)}"
        for binding, role in roles:
            if confinement.can_label_namespace(role):
                delete = shell_command("steer delete rolebinding {}", binding["metadata"]["name"], namespace=namespace)
                problem = f"{_users(binding)} can change its level"
                confine = f"To confine them, grant the role admin instead, and run: {delete}"
                yield Affected(f"namespace/{namespace} ({problem})\n      {confine}\n      {trust}", breaks=True)
        if level is not None or namespace in cluster.enforcing_namespaces:
            continue
        users = ", ".join(sorted({_users(binding) for binding, _ in roles}))
        if violators := confinement.baseline_violations(_workloads(cluster, namespace)):
            confine = f"{BASELINE} would refuse the pods of {', '.join(violators)}"
        else:
            confine = f"To confine them: {confinement.label_command(namespace, BASELINE)}"
        yield Affected(f"namespace/{namespace} ({users})\n      {confine}\n      {trust}", breaks=True)


async def enforcing_namespaces(client: AsyncClient, cluster: Cluster) -> set[str]:
    """Return the users' namespaces in which Pod Security is known to apply, which may be by the cluster's default."""
    enforcing = set()
    for namespace in _pod_roles(cluster):
        with suppress(ApiError):  # the owner then chooses a label
            if await confinement.is_enforced(client, namespace):
                enforcing.add(namespace)
    return enforcing


def _pod_roles(cluster: Cluster) -> dict[str, list[tuple[Document, Document]]]:
    """Return the bindings from `steer user add` that let a user run pods, each with its role, by namespace."""
    roles = {
        (role["metadata"].get("namespace"), role["metadata"]["name"]): role
        for role in (*cluster.all("clusterroles"), *cluster.all("roles"))
    }
    by_namespace: dict[str, list[tuple[Document, Document]]] = {}
    for binding in cluster.all("rolebindings"):
        namespace, reference = binding["metadata"]["namespace"], binding["roleRef"]
        role = roles.get((namespace if reference["kind"] == "Role" else None, reference["name"]), {})
        is_ours = confinement.USER_BINDING_LABELS.items() <= (binding["metadata"].get("labels") or {}).items()
        if is_ours and binding.get("subjects") and confinement.can_run_pods(role):
            by_namespace.setdefault(namespace, []).append((binding, role))
    return by_namespace


def _users(binding: Document) -> str:
    return ", ".join(subject["name"] for subject in binding["subjects"])


def _workloads(cluster: Cluster, namespace: str) -> Iterator[Document]:
    for kind in confinement.WORKLOADS:
        for workload in cluster.all(kind.partition(".")[0]):
            if workload["metadata"]["namespace"] == namespace:
                yield workload
