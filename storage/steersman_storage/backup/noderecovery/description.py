"""Describes a recovery for the user, as a `NodeRecoveryPlan`. Pure functions."""

from __future__ import annotations

from collections.abc import Sequence

from steersman.document import Document
from steersman.types import Pod
from steersman.v1 import cluster_pb2 as pb
from steersman_common.backups.savedobjects import controller_of
from steersman_common.nodes.recovery import BLOCKED, DELETE, DONE, KEEP, REPLACE, RESTORE, START_EMPTY
from steersman_common.pods import stopping
from steersman_storage.backup.noderecovery.plans import GroupPlan, Recovery, volume_of
from steersman_storage.backup.noderecovery.survey import Claim, Loss, marker_of
from steersman_storage.volumes.companions import claims_of

Plan = pb.NodeRecoveryPlan


def describe(recovery: Recovery) -> Plan:
    """Return a recovery as the API shows it."""
    blocked = recovery.blocked_claims
    claims = []
    for plan in recovery.groups:
        for claim in plan.group.claims:
            loss = plan.loss_of(claim, until=plan.switched_at or recovery.planned_at)
            claims.append(_with_loss(_describe_claim(plan, claim), loss))
    described = Plan(
        claims=claims,
        recovered=[_with_loss(_done(claim), marker_of(claim.volume).loss) for claim in recovery.survey.recovered],
        attachments=[volume_of(attachment) for attachment in recovery.attachments(blocked)],
        workloads=_workloads(recovery),
        warnings=dict.fromkeys(recovery.warnings),
        takes_named_backups=True,  # Serves 0.9.0: its steer refuses --backup without it
        node_has_returned=recovery.is_running and all(plan.group.must_finish for plan in recovery.groups),
        node_is_running=recovery.is_running,
        last_contact=recovery.silent_since or "",
        node_exists=any(node["metadata"]["name"] == recovery.node for node in recovery.objects.nodes),
    )
    for pod in recovery.survey.pods:
        action = REPLACE if controller_of(pod) else DELETE
        name = f"{pod['metadata']['namespace']}/{pod['metadata']['name']}"
        described.pods.add(name=name, action=KEEP if claims_of(pod) & blocked else action)
    return described


def _describe_claim(plan: GroupPlan, claim: Claim) -> Plan.Claim:
    if claim.moved_to and claim.key not in plan.problems:
        return _done(claim)
    described = Plan.Claim(name=claim.key, action=START_EMPTY if claim.key in plan.empty else RESTORE, node=plan.node)
    if plan.backup and (saved := plan.copies.get(claim.key)):
        described.backup, described.backup_time = plan.backup.manifest.id, plan.backup.manifest.time
        described.live_reason = saved.live_reason
    if plan.promotion and plan.promotion.claim == claim.key:
        described.failover_copy, described.backup_time = True, plan.promotion.copy.time
    if plan.problems:
        described.action, described.node = BLOCKED, ""
        described.problem = plan.problems.get(claim.key, f"a pod uses it together with {min(plan.problems)}")
    return described


def _done(claim: Claim) -> Plan.Claim:
    return Plan.Claim(name=claim.key, action=DONE, node=claim.moved_to, backup=marker_of(claim.volume).backup)


def _with_loss(described: Plan.Claim, loss: Loss | None) -> Plan.Claim:
    if loss is not None:
        described.lost_since = loss.since or ""
        described.lost_until = loss.until
    return described


def _workloads(recovery: Recovery) -> list[Plan.Workload]:
    """Return the controllers whose pods come back. Jobs are left out, because their pods need not become ready."""
    blocked = recovery.blocked_claims
    affected = [*recovery.survey.pods, *(pod for group in recovery.survey.groups for pod in group.pods)]
    stuck_owners = {controller_of(pod).get("uid") for pod in affected if claims_of(pod) & blocked}
    workloads = {}
    for pod in affected:
        owner, namespace = controller_of(pod), pod["metadata"]["namespace"]
        if not owner or owner["uid"] in stuck_owners or owner["kind"] == "Job":
            continue
        if count := _expected_pods(recovery.objects.pods, affected, owner):
            name = f"{owner['kind'].lower()}/{owner['name']}"
            workloads[owner["uid"]] = Plan.Workload(namespace=namespace, name=name, uid=owner["uid"], pods=count)
    return list(workloads.values())


def _expected_pods(pods: Sequence[Document], affected: Sequence[Document], owner: Document) -> int:
    """Count a controller's pods that are ready or will come back; 0 if the node has none that it waits for.

    Only a StatefulSet waits for a terminating pod, and leaves out later pods meanwhile.
    """

    def is_owned(pod: Document) -> bool:
        is_current = "uid" in pod["metadata"] and "deletionTimestamp" not in pod["metadata"]
        return controller_of(pod).get("uid") == owner["uid"] and (is_current or owner["kind"] == "StatefulSet")

    wanted = [pod for pod in affected if not stopping.is_stopped(Pod.from_dict(pod))]
    returning = {pod["metadata"]["name"] for pod in wanted if is_owned(pod)}
    ready = {pod["metadata"]["name"] for pod in pods if is_owned(pod) and Pod.from_dict(pod).ready}
    return len(returning | ready) if returning else 0
