"""Explains whether pods can use a PersistentVolumeClaim, and why a PersistentVolume is retained."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import replace
from typing import Final

from steersman.answers import Finding
from steersman.types import Node, Pod
from steersman.types.storage import PersistentVolume, PersistentVolumeClaim
from steersman_common.backups.results import live_copy_problem
from steersman_common.gate import decide
from steersman_common.gate.mounting import UseClaim
from steersman_common.pods.references import claim_name, claim_names
from steersman_common.volumes import failover, inplace
from steersman_common.volumes.data import awaits_acceptance
from steersman_common.volumes.local import (
    CLASS_MISMATCH,
    DATA_MISSING,
    DATA_UNCONFIRMED,
    DISK_UNAVAILABLE,
    OTHER_COPY_FOUND,
    PROBLEMS,
    home_of,
    is_local,
    journal_name,
)
from steersman_control.insight.health.claims import dead_node, failover_condition, only_node
from steersman_control.insight.health.relations import users_of
from steersman_control.insight.ref import Ref
from steersman_control.insight.why.cause import Cause, quoted
from steersman_control.insight.why.clues import graph
from steersman_control.insight.why.cluster.view import View, cluster_of
from steersman_control.insight.why.explanation import (
    Explanation,
    Field,
    Grade,
    as_clause,
    listed,
    note,
    symptom,
    waiting,
    warnings,
    wrong,
)
from steersman_control.insight.why.fixes import Reason, Remedy, advise, advise_check, reworded
from steersman_control.insight.why.observe.nodes import deadnodes
from steersman_control.insight.why.observe.objects import missing
from steersman_control.insight.why.observe.storage import capacity, copies, provisioning
from steersman_control.insight.why.observe.storage.provisioning import STATE

CREATE: Final = "create it, or correct the claim name in the pod"
MOUNT: Final = "mount or repair that disk, which may still have all of the data. Waiting pods then start by themselves"


def of_pod(view: View, namespace: str, names: Iterable[str]) -> Explanation | None:
    """Return the first problem with a pod's claims, or None."""
    for name in names:
        claim = view.get(PersistentVolumeClaim, namespace, name)
        if claim is None:
            if view.is_missing(PersistentVolumeClaim, namespace, name):
                remedy = copies.how_to_restore(view, namespace, name, CREATE) or CREATE
                return wrong(STATE, missing.absence(view, "PersistentVolumeClaim", namespace, name), remedy)
            continue
        if claim.deleting:
            cause = Cause("claim-terminating", "{object} is being deleted", object=Ref.of(claim))
            return wrong(STATE, cause, "wait until it is gone, and ask again")
        problem = next((result for result in _binding(view, claim) if result.grade < Grade.PAST), None)
        if problem is not None:
            return replace(problem, origin=Ref.of(claim))
    return None


def with_correction(view: View, pod: Pod, workload: str, problem: Explanation) -> Explanation:
    """Correct a typo in the name of a pod's claim, unless a copy of its data shows that the name is right."""
    absent = problem.cause.object
    if problem.cause.code != "not-found" or absent is None:
        return problem
    target = graph.key(view, absent.kind, absent.namespace, absent.name)
    name = missing.meant(view, target)
    if (
        not name
        or provisioning.is_from_template(view, pod.namespace, name)
        or copies.has_copy(view, pod.namespace, absent.name)
    ):
        return problem
    return replace(problem, remedy=missing.respelled(view, pod, workload, target) or problem.remedy)


def is_held(view: View, pod: Pod) -> bool:
    """Whether the gate keeps a pod from one of its claims."""
    claims = (view.get(PersistentVolumeClaim, pod.namespace, name) for name in claim_names(pod))
    return any(decide(UseClaim(claim)) for claim in claims if claim is not None)


def of_volume_node(view: View, namespace: str, names: Iterable[str]) -> Reason | None:
    """Return the cause and the remedy if a claim ties an unschedulable pod to a single node."""
    for name in names:
        claim = view.get(PersistentVolumeClaim, namespace, name)
        volume = view.get(PersistentVolume, "", claim.spec.volume_name) if claim is not None else None
        if volume is None or not (node_name := only_node(volume)):
            continue
        node = view.get(Node, "", node_name)
        if node is None:
            assert claim is not None
            cause = Cause(
                "volume-node-deleted",
                "the volume of its claim {claim} is on node {node}, which is not in the cluster",
                claim=name,
                node=node_name,
            )
            if copy := copies.of_lost_claim(view, claim):
                where, rescue = copy
                return cause.wrapped("{cause}, but {copy}", copy=where), reworded(
                    rescue, f"rejoin node {node_name}, or {{}}"
                )
            return cause, deadnodes.recover(node_name, f"rejoin node {node_name}")
        if not node.ready:
            cause = Cause(
                "volume-node-not-ready",
                "the volume of its claim {claim} is on node {node}, which is not Ready",
                claim=name,
                node=node_name,
            )
            check = advise_check("check the node", "steer why node/{}", node_name)
            return cause, deadnodes.recover(node_name) if deadnodes.is_silent(node) else check
        if node.spec.unschedulable:
            remedy = advise("uncordon the node", "steer uncordon {}", node_name)
            if home_of(volume):
                remedy = advise(
                    "uncordon the node, or move the volume", "steer volume move {}", name, namespace=namespace
                )
            cause = Cause(
                "volume-node-cordoned",
                "the volume of its claim {claim} is on node {node}, which is cordoned",
                claim=name,
                node=node_name,
            )
            return cause, remedy
        cause = Cause(
            "volume-node-unsuitable",
            "the volume of its claim {claim} is on node {node}, where the pod cannot be scheduled",
            claim=name,
            node=node_name,
        )
        return cause, f"let the pod run on node {node_name}, or move the volume"
    return None


def examine(view: View, claim: PersistentVolumeClaim) -> Iterator[Explanation]:
    """Explain a claim's binding, its node, its failover copy, and a live copy in its last backup."""
    yield from _binding(view, claim)
    for condition in claim.status.conditions:
        if condition.type == OTHER_COPY_FOUND:
            yield note("has a second copy", quoted("second-copy", as_clause(condition.message)))
    if claim.status.phase == "Bound" and (node := dead_node(claim, cluster_of(view))):
        stored = view.get(Node, "", node)
        remedy = deadnodes.recover(node)
        if stored is not None and not deadnodes.is_silent(stored):
            remedy = advise_check("restore the node", "steer why node/{}", node)
        cause = Cause("volume-node-not-ready", "its volume is on node {node}, which is not Ready", node=node)
        outage = wrong("is unavailable", cause, remedy)
        yield replace(outage, origin=Ref.node(node), findings=_users(view, claim))
    elif stall := capacity.stall(view, claim):
        yield replace(stall, state="is not writable", findings=_users(view, claim))
    if (behind := failover_condition(claim)) and not capacity.stall(view, claim):
        if behind.reason == failover.FIRST_COPY:
            yield note("has no failover copy yet", quoted("first-failover-copy", as_clause(behind.message)))
        else:
            yield note("has no current failover copy", quoted("failover-copy-behind", as_clause(behind.message)))
    if problem := live_copy_problem(claim.namespace, claim.name, claim.metadata.annotations):
        yield note(
            "has no consistent copy in the last backup", quoted("backup-is-live-copy", problem.message), problem.fix
        )


def examine_usage(view: View, claim: PersistentVolumeClaim) -> Iterator[Explanation]:
    """Explain a bound claim's lack of space."""
    if claim.status.phase == "Bound" and (shortage := capacity.of_claim(view, claim)):
        has_room = shortage.cause.code == "volume-full" and capacity.used_percent(view, claim) < 100
        yield replace(shortage, grade=Grade.NOTE) if has_room else shortage


def _binding(view: View, claim: PersistentVolumeClaim) -> Iterator[Explanation]:
    """Explain whether a claim has a volume that pods can mount."""
    problem = next((condition for condition in claim.status.conditions if condition.type in PROBLEMS), None)
    if claim.status.phase == "Lost" and view.get(PersistentVolume, "", journal_name(claim.spec.volume_name)):
        cause = Cause("volume-moving", "its volume is being switched to another node")
        repeat = "if the command that moves it was interrupted, repeat that command. The data is kept"
        yield wrong("has no volume at the moment", cause, repeat)
    elif claim.status.phase == "Lost":
        lost = Ref("PersistentVolume", "", claim.spec.volume_name)
        cause = Cause("volume-deleted", "{object} was deleted", object=lost)
        remedy: Remedy = provisioning.or_restore("create a new claim", claim.namespace, claim.name)
        if not view.is_missing(PersistentVolume, "", journal_name(lost.name)):
            cause = cause.wrapped("{cause}, or is being moved (you may not read PersistentVolumes)")
            remedy = reworded(remedy, "ask an administrator whether it is being moved. If not, {}")
        yield _with_copy(view, claim, wrong("has lost its volume", cause, remedy), cause)
    elif refusal := decide(UseClaim(claim)):
        is_up_to_owner = awaits_acceptance(claim.to_dict())
        hold, _, next_step = refusal.partition(". ")
        cause = Cause(
            "claim-held",
            "no new pod may use PersistentVolumeClaim {claim}: {refusal}",
            claim=claim.name,
            refusal=as_clause(hold if is_up_to_owner else refusal),
        )
        # Other holds may end by themselves, or keep pods from outdated data, so releasing them is no fix.
        yield wrong("is held", cause, as_clause(next_step) if is_up_to_owner else "")
    elif paused := capacity.hold(view, claim):
        yield replace(paused, findings=_users(view, claim))
    elif problem is not None:
        state = "is not writable"
        cause = Cause(
            "volume-not-writable",
            "{object} is not writable: {message}",
            object=Ref.of(claim),
            message=as_clause(problem.message),
        )
        if problem.type == DATA_MISSING:
            state = "is missing its data"
            cause = Cause(
                "data-missing",
                "{object} is missing its data: {message}",
                object=Ref.of(claim),
                message=as_clause(problem.message),
            )
        explanation = Explanation(
            grade=Grade.WRONG,
            state=state,
            cause=cause,
            remedy=capacity.disk_remedy(problem.type),
            findings=_users(view, claim),
        )
        if problem.reason == DISK_UNAVAILABLE:
            explanation = replace(explanation, remedy=MOUNT)
        elif problem.type == DATA_MISSING:
            volume = view.get(PersistentVolume, "", claim.spec.volume_name)
            node = f"node {home_of(volume)}" if volume is not None else "its node"
            if volume is not None and (remedy_for_node := deadnodes.for_volume(view, volume)):
                explanation = replace(explanation, remedy=remedy_for_node)
                if view.is_missing(Node, "", home_of(volume)):  # the condition's message would repeat the remedy
                    node_is_gone = Cause(
                        "data-missing",
                        "{object} is missing its data: its volume is on {node}, which is not in the cluster",
                        object=Ref.of(claim),
                        node=node,
                    )
                    explanation = replace(explanation, cause=node_is_gone)
            absence = Cause(
                "data-missing",
                "the data of PersistentVolumeClaim {claim} is not available on {node}",
                claim=claim.name,
                node=node,
            )
            explanation = _with_copy(view, claim, explanation, absence)
        yield explanation
    elif doubt := next((entry for entry in claim.status.conditions if entry.type == DATA_UNCONFIRMED), None):
        yield waiting(
            "waits for its data",
            quoted("data-unconfirmed", doubt.message),
            "if this persists, check that the node is running",
        )
    elif mismatch := next((entry for entry in claim.status.conditions if entry.type == CLASS_MISMATCH), None):
        cause = Cause(
            "volume-not-shared", "{object}: {message}", object=Ref.of(claim), message=as_clause(mismatch.message)
        )
        yield wrong(
            "lacks the protection of its class",
            cause,
            "create a clone of it, and use that claim (docs/operating/storage.md#clone-a-volume)",
        )
    elif claim.status.phase == "Bound":
        volume = view.get(PersistentVolume, "", claim.spec.volume_name)
        on_node = f" on node {node}" if volume is not None and (node := only_node(volume)) else ""
        yield Explanation(
            grade=Grade.FINE,
            state=f"is bound to volume {claim.spec.volume_name}{on_node}",
            findings=_users(view, claim),
        )
    elif reason := provisioning.of_named_volume(view, claim):
        yield wrong(STATE, *reason)
    else:
        unbound = provisioning.explain(view, claim)
        yield replace(unbound, fields=unbound.fields or needs(claim.name), findings=warnings(view, claim))


def _with_copy(view: View, claim: PersistentVolumeClaim, explanation: Explanation, absence: Cause) -> Explanation:
    """Lead to a copy of a claim's missing data instead of a backup, and say where nobody could look for one."""
    findings = (*explanation.findings, *copies.gaps(view))
    if copy := copies.of_lost_claim(view, claim):
        where, rescue = copy
        cause = absence.wrapped("{cause}, but {copy}", copy=where)
        return replace(explanation, cause=cause, remedy=rescue, findings=findings)
    return replace(explanation, findings=findings)


def needs(claim: str) -> tuple[Field, ...]:
    """The fields that decide which volume a claim gets."""
    names = ("dataSource", "selector", "volumeMode", "accessModes", "resources", "storageClassName")
    return tuple(Field(f"spec.{name}", PersistentVolumeClaim.KIND, claim) for name in names)


def volumes_in(pod: Pod, message: str) -> Iterator[Field]:
    """Yield the settings of the volumes that a node's error names."""
    for volume in pod.spec.volumes:
        if f'volume "{volume.name}"' in message:
            yield from needs(name) if (name := claim_name(pod.name, volume)) else [Field(f"volumes[{volume.name}]")]


def _users(view: View, claim: PersistentVolumeClaim) -> tuple[Finding, ...]:
    users = [pod.name for pod in users_of(claim, cluster_of(view))]
    return (Finding(text=f"used by {listed(users)}" if users else "no pod uses it"),)


def examine_volume(_view: View, volume: PersistentVolume) -> Iterator[Explanation]:
    """Explain the phase of a PersistentVolume."""
    claim_ref = volume.spec.claim_ref
    claim = f"{claim_ref.namespace}/{claim_ref.name}" if claim_ref is not None else ""
    match volume.status.phase:
        case "Released" if inplace.is_in_place(volume.to_dict()):
            yield Explanation(grade=Grade.FINE, state="refers to a directory that no claim uses now")
        case "Released":
            cause = Cause(
                "volume-retained",
                "its claim {claim} was deleted and its reclaim policy is {policy}",
                claim=claim,
                policy=volume.spec.persistent_volume_reclaim_policy,
            )
            yield waiting(
                "is retained with its data",
                cause,
                advise("to use the data again, adopt the volume", "steer volume adopt {}", volume.name)
                if is_local(volume)
                else "to use the data again, remove spec.claimRef so that another claim can bind to it",
            )
        case "Bound":
            yield Explanation(grade=Grade.FINE, state=f"is bound to claim {claim}")
        case "Failed":
            cause = Cause("reclaim-failed", "it could not be reclaimed")
            yield symptom("failed", cause, advise_check("read its events", "steer describe pv {}", volume.name))
        case _:
            yield Explanation(grade=Grade.FINE, state="is available and not bound to a claim")
