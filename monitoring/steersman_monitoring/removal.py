"""Deletes the objects of an installation, and nothing that a user has added."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass, field
from typing import Final

from steersman.client import AsyncClient
from steersman.types import Pod
from steersman_common.notfound import or_none
from steersman_common.volumes.trash import RESTORE_ADVICE
from steersman_monitoring import autoscaler, edits, manifests
from steersman_monitoring.manifests import Key
from steersman_monitoring.settings import NAMESPACE

CLAIM: Final = "PersistentVolumeClaim"
PASSWORD: Final = Key("Secret", "grafana")  # Grafana's volume has a copy, so the two stay or go together
AUTOMATIC: Final = frozenset(("serviceaccount/default", "configmap/kube-root-ca.crt"))
STOP_TIMEOUT_S: Final = 45.0


@dataclass(slots=True)
class Outcome:
    """What `uninstall` did. Objects are named as KIND/NAME. `kept_objects` are the user's."""

    deleted: list[str] = field(default_factory=list)
    kept_claims: list[str] = field(default_factory=list)
    kept_objects: list[str] = field(default_factory=list)
    disconnected: bool = False
    warnings: list[str] = field(default_factory=list)

    def lines(self) -> list[str]:
        """Return the outcome as lines of text."""
        lines = ["Monitoring was removed." if self.deleted else "Monitoring is not installed."]
        if self.disconnected:
            lines.append("The autoscaler is no longer connected to Prometheus.")
        if self.kept_claims:
            lines.append(
                f"The data stays in the claims {', '.join(self.kept_claims)} of the namespace {NAMESPACE}, and the next "
                "installation uses it. To delete it, run `steer monitoring uninstall --delete-data`."
            )
        if any(name.startswith(CLAIM.lower()) for name in self.deleted):
            lines.append(
                "The data was deleted. By default, the trash keeps a local volume for three days: "
                "`steer volume list` shows it, and `steer volume delete NAME` erases it now."
            )
        if self.kept_objects:
            lines.append(f"The namespace {NAMESPACE} stays, with what you added: {', '.join(self.kept_objects)}.")
        return lines


async def delete_installed(client: AsyncClient, keys: Iterable[Key], outcome: Outcome) -> None:
    """Delete those of the objects that an installation created. A ConfigMap with a user's part stays. Raises ApiError."""
    for key in keys:
        document = await or_none(client.get(key.kind, key.name, NAMESPACE))
        if document is None or "deletionTimestamp" in document["metadata"]:
            continue
        has_writers = bool(
            document["metadata"].get("managedFields")
        )  # a ServiceAccount has no fields, and so no writer
        if key != PASSWORD and has_writers and edits.fields_of_installation(document) is None:
            continue
        if key.kind == "ConfigMap" and edits.added_keys(document):
            continue
        if key == ("ConfigMap", "prometheus") and await edits.own_alerting(client):
            continue
        if result := await or_none(client.delete(key.kind, key.name, NAMESPACE, uid=document["metadata"]["uid"])):
            outcome.deleted.append(str(key))
            # The command that restores a claim needs its namespace, which may go too.
            outcome.warnings += [warning.partition(f". {RESTORE_ADVICE}")[0] for warning in result.warnings]


async def uninstall(client: AsyncClient, *, delete_data: bool) -> Outcome:
    """Remove the installation. Repeating it after a failure removes the rest. Raises ApiError."""
    outcome = Outcome()
    await _disconnect(client, outcome)
    keys = manifests.all_keys()
    claims = [key for key in keys if key.kind == CLAIM]
    await delete_installed(client, [key for key in keys if key.kind == "Deployment"], outcome)
    await _wait_for_pods(client, outcome)
    await delete_installed(client, [key for key in reversed(keys) if key not in claims], outcome)
    if delete_data:
        await delete_installed(client, [*claims, PASSWORD], outcome)
    namespace = await or_none(client.get("namespaces", NAMESPACE))
    if namespace is None or "deletionTimestamp" in namespace["metadata"]:
        return outcome
    remaining = await _remaining(client, outcome)
    if not delete_data:
        outcome.kept_claims = [key.name for key in claims if str(key) in remaining]
        outcome.kept_objects = sorted(remaining - {str(key) for key in (*claims, PASSWORD)})
    else:
        outcome.kept_objects = sorted(remaining)
    if not remaining:
        await or_none(client.delete("namespaces", NAMESPACE))
        outcome.deleted.append(f"namespace/{NAMESPACE}")
        try:
            await client.wait_for_deletion("namespaces", NAMESPACE, timeout=STOP_TIMEOUT_S)
        except TimeoutError:
            outcome.warnings.append(f"the namespace is still terminating. See `steer why namespace/{NAMESPACE}`")
    return outcome


async def _disconnect(client: AsyncClient, outcome: Outcome) -> None:
    before = await autoscaler.connection(client)
    outcome.disconnected = await autoscaler.disconnect(client)
    is_orphaned = not outcome.disconnected and f"//prometheus.{NAMESPACE}.svc" in before.url
    if is_orphaned:
        outcome.warnings.append(f"your Secret {autoscaler.SECRET} still names the removed Prometheus")
    if before.adapter or not (outcome.disconnected or is_orphaned):
        return
    if names := await autoscaler.dependants(client):
        outcome.warnings.append(f"these autoscalers lose their metrics, and stop scaling on them: {', '.join(names)}")


async def _wait_for_pods(client: AsyncClient, outcome: Outcome) -> None:
    """Let the pods stop while they have their permissions. Otherwise Prometheus would report a dead control plane."""
    names = [name.removeprefix("deployment/") for name in outcome.deleted]
    if not names:
        return
    for pod in await client.list(Pod, NAMESPACE, labels=f"app.kubernetes.io/name in ({','.join(names)})"):
        try:
            await client.wait_for_deletion(Pod, pod.name, NAMESPACE, timeout=STOP_TIMEOUT_S)
        except TimeoutError:
            outcome.warnings.append(
                f"the pod {pod.name} has not stopped yet. It stops when {pod.spec.node_name} is back"
            )


async def _remaining(client: AsyncClient, outcome: Outcome) -> set[str]:
    """Return the namespace's objects, except for those that the cluster itself creates and deletes."""
    names = set()
    for kind in await client.kinds():
        if not kind.namespaced or kind.stored_as or kind.kind == "Event" or not {"list", "create"} <= set(kind.verbs):
            continue
        for document in await client.list(f"{kind.api_version}/{kind.kind}", NAMESPACE):
            metadata = document["metadata"]
            if not metadata.get("ownerReferences") and "deletionTimestamp" not in metadata:
                names.add(str(Key(kind.kind, metadata["name"])))
    endpoints = {
        name.replace("service/", "endpoints/") for name in (*names, *outcome.deleted) if name.startswith("service/")
    }
    return names - AUTOMATIC - endpoints
