"""What it takes to keep a user of one namespace inside it, for `steer user add` and the upgrade's check.

Whoever can run a pod without Pod Security can mount the node's disk. The level `baseline` prevents that, but would
also refuse the next pods of a workload that needs the host.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping
from typing import Final

from steersman.client import AsyncClient
from steersman.document import Document
from steersman.errors import ApiError
from steersman_common.pods.securitystandards import BASELINE, LATEST, violations
from steersman_common.text.shell import shell_command
from steersman_common.wellknown import MANAGED_BY_LABEL, POD_SECURITY_ENFORCE

USER_BINDING_LABELS: Final = {MANAGED_BY_LABEL: "steer-user"}  # of the bindings that `steer user add` creates
WORKLOADS: Final = (
    "pods",
    "replicationcontrollers",
    "jobs.batch",
    "cronjobs.batch",
    "deployments.apps",
    "replicasets.apps",
    "statefulsets.apps",
    "daemonsets.apps",
)


def can_run_pods(role: Document) -> bool:
    """Return whether a role can decide what a pod runs, directly or through a workload."""
    return _allows(role, ("create", "update", "patch"), (*WORKLOADS, "pods/ephemeralcontainers"))


def can_label_namespace(role: Document) -> bool:
    """Return whether a role can change its namespace's Pod Security level."""
    return _allows(role, ("update", "patch"), ("namespaces",))


def _allows(role: Document, verbs: Collection[str], resources: Iterable[str]) -> bool:
    for resource in resources:
        plural, _, group = resource.partition(".")
        names = {"*", plural, f"*/{plural.partition('/')[2]}"}
        for rule in role.get("rules") or ():
            has_verb = not {"*", *verbs}.isdisjoint(rule.get("verbs") or ())
            has_group = not {"*", group}.isdisjoint(rule.get("apiGroups") or ())
            if has_verb and has_group and not names.isdisjoint(rule.get("resources") or ()):
                return True
    return False


def level_of(namespace: Document) -> str | None:
    """Return the level that a namespace's label enforces."""
    labels: Mapping[str, str] = namespace["metadata"].get("labels") or {}
    return labels.get(POD_SECURITY_ENFORCE)


def label_command(namespace: str, level: str) -> str:
    """Return the command by which the owner chooses a level."""
    return shell_command("steer label namespace {} {} --overwrite", namespace, f"{POD_SECURITY_ENFORCE}={level}")


def is_finished(workload: Document) -> bool:
    """Return whether a pod or a Job has ended."""
    status = workload.get("status", {})
    conditions = {condition["type"] for condition in status.get("conditions") or () if condition["status"] == "True"}
    return status.get("phase") in ("Succeeded", "Failed") or bool(conditions & {"Complete", "Failed"})


def baseline_violations(workloads: Iterable[Document]) -> list[str]:
    """Describe the top-level workloads whose next pods `baseline` would refuse.

    Their pods count too, because a webhook may have added a container that the template lacks.
    """
    by_uid = {workload["metadata"]["uid"]: workload for workload in workloads}
    reasons: dict[str, dict[str, None]] = {}
    for workload in by_uid.values():
        top = _top_level(workload, by_uid)
        if is_finished(workload) or (workload is not top and workload["kind"] != "Pod"):
            continue
        template = workload["spec"].get("jobTemplate", workload)["spec"].get("template", workload)
        for reason, _ in violations(BASELINE, LATEST, template.get("metadata") or {}, template["spec"]):
            reasons.setdefault(f"{top['kind'].lower()}/{top['metadata']['name']}", {})[reason] = None
    return [f"{name} ({', '.join(reasons[name])})" for name in sorted(reasons)]


def _top_level(workload: Document, by_uid: Mapping[str, Document]) -> Document:
    for _ in range(2):  # as in Pod, ReplicaSet, Deployment
        for owner in workload["metadata"].get("ownerReferences") or ():
            if owner.get("controller") and owner["uid"] in by_uid:
                workload = by_uid[owner["uid"]]
                break
    return workload


async def is_enforced(client: AsyncClient, namespace: str) -> bool:
    """Return whether Pod Security refuses a pod that uses the host, in a dry run.

    The API does not publish the cluster's default level, or its exemptions.

    Raises:
        ApiError: something else refused the pod, so the answer is unknown.
    """
    spec = {"hostIPC": True, "containers": [{"name": "probe", "image": "probe"}]}
    pod = {"apiVersion": "v1", "kind": "Pod", "metadata": {"generateName": "pod-security-probe-"}, "spec": spec}
    request = client.create_request(pod, namespace)
    request.options.dry_run = True
    try:
        await client.transport.unary("Objects", "Create", request)
    except ApiError as error:
        if "is forbidden: violates PodSecurity " in error.message:
            return True
        if not any(f"is forbidden: {phrase} quota: " in error.message for phrase in ("failed", "exceeded")):
            raise  # only quotas are known to come after Pod Security
    return False
