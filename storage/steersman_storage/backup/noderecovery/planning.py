"""Decides what happens to each claim and pod of a dead node.

A group of claims is recovered completely or not at all. If one claim is blocked, the others and their pods stay on the
dead node, where they continue if it returns. Once a claim of a group is switched, the rest follow even if the node has
returned, because the pod could not start otherwise.

Planning has four steps. Each returns a new value, and changes none that it gets:

1. `_scope` selects the groups: all of a dead node, and only some of a node that runs.
2. `_with_data` chooses a group's failover copy or backup.
3. `_with_nodes` chooses each group's new node.
4. `_warnings` collects what else the user must know.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace

from steersman import quantity
from steersman.client import AsyncClient
from steersman.clock import Clock
from steersman.document import Document, annotations_of
from steersman.types import KubeObject, Node
from steersman.v1 import cluster_pb2 as pb
from steersman_common.gate import decide
from steersman_common.gate.mounting import UseClaim
from steersman_common.nodes.recovery import outage_of
from steersman_common.volumes import local
from steersman_common.volumes.listing import Listing
from steersman_storage.backup.contents.selection import claim_key
from steersman_storage.backup.noderecovery import liveness, promotion, runningnode, sideeffects
from steersman_storage.backup.noderecovery import survey as surveying
from steersman_storage.backup.noderecovery.datachoice import choose_data
from steersman_storage.backup.noderecovery.placing import Placer
from steersman_storage.backup.noderecovery.plans import GroupPlan, Recovery, rounded_up_now
from steersman_storage.backup.noderecovery.repository import Repository
from steersman_storage.backup.noderecovery.survey import Group, Objects, Survey
from steersman_storage.backup.repository.restic import BackupError
from steersman_storage.volumes import standins
from steersman_storage.volumes.companions import WORKLOADS, ClaimUsers
from steersman_storage.volumes.listing import list_volumes
from steersman_storage.volumes.placement import NodeFinder


@dataclass(frozen=True, slots=True)
class _Scope:
    """What is to be recovered, and the facts from which all steps decide.

    Attributes:
        listing: the volumes and the failover copies that the nodes have reported.
        is_running: whether the node runs. The survey then has only the groups that `runningnode` selects.
        silent_node: the Node, unless it runs or was deleted.
    """

    request: pb.RecoverNodeRequest
    objects: Objects
    listing: Listing
    survey: Survey
    is_running: bool
    silent_node: Node | None


async def make_plan(
    client: AsyncClient, repository: Repository, request: pb.RecoverNodeRequest, clock: Clock
) -> Recovery:
    """Plan a recovery, and change nothing. Raises ApiError, BackupError."""
    objects = await read_objects(client)
    survey = surveying.survey(objects, request.node)
    if not survey.is_known:
        raise BackupError(
            f'there is no node "{request.node}", and no pod or volume is left of it: see `steer get nodes`'
        )
    scope = _scope(request, objects, await list_volumes(client), survey)
    flag_warnings = _check_flags(scope)

    plans = [await _with_data(scope, group, repository) for group in scope.survey.groups]
    # Promotions come first: they take seconds, and cannot choose their node. A restore may take hours.
    plans.sort(key=lambda plan: (bool(plan.copies), plan.promotion is None))
    plans = await _with_nodes(client, scope, plans)

    return Recovery(
        node=request.node,
        objects=objects,
        survey=scope.survey,
        planned_at=rounded_up_now(clock),
        is_running=scope.is_running,
        # Not the time in the node's Lease, which can be a minute before its last heartbeat.
        silent_since=outage_of(scope.silent_node) if scope.silent_node else None,
        groups=plans,
        warnings=[*flag_warnings, *_warnings(scope, plans)],
    )


async def read_objects(client: AsyncClient) -> Objects:
    async def read(*kinds: str) -> list[Document]:
        return [document for kind in kinds for document in (await client.list(kind, "")).items]

    return Objects(
        nodes=await read("v1/Node"),
        pods=await read("v1/Pod"),
        claims=await read("v1/PersistentVolumeClaim"),
        volumes=[await standins.of_document(client, volume) for volume in await read("v1/PersistentVolume")],
        workloads=await read(*WORKLOADS),
        attachments=await read("storage.k8s.io/v1/VolumeAttachment"),
    )


def _scope(request: pb.RecoverNodeRequest, objects: Objects, listing: Listing, survey: Survey) -> _Scope:
    """Select the groups to recover. Raises BackupError if the node's state allows no recovery."""
    name = request.node
    node = next((node for node in map(Node.from_dict, objects.nodes) if node.name == name), None)
    sign_of_life = liveness.sign_of_life(node, listing)
    if sign_of_life is None:
        if request.only_missing_data:  # the user has not confirmed that the machine is off
            raise BackupError(
                f"{name} has stopped answering since the plan was made, so nothing was changed. Repeat the command"
            )
        return _Scope(request, objects, listing, survey, is_running=False, silent_node=node)
    if not runningnode.has_work(survey):
        stalled_claims = [claim.key for claim in survey.claims if claim.is_stalled]
        refusal = liveness.refusal(name, sign_of_life, stalled_claims)
        raise BackupError(". ".join([refusal, *runningnode.advice(survey, name)]))
    return _Scope(request, objects, listing, runningnode.narrowed(survey, name), is_running=True, silent_node=None)


def _check_flags(scope: _Scope) -> list[str]:
    """Raise BackupError if a flag names a claim that does not exist.

    Returns a warning for each named claim that has left the node, as in a repeated command.
    """
    request = scope.request
    existing = {claim_key(claim) for claim in scope.objects.claims}
    waiting = {claim.key for claim in scope.survey.claims if not claim.moved_to}
    named_by_flag = {
        "--start-empty": set(request.start_empty),
        "--backup": set(request.named_backups) - {""},  # the empty key stands for all claims
    }
    warnings = []
    for flag, keys in named_by_flag.items():
        for key in sorted(keys - waiting):
            if key not in existing:
                choices = ", ".join(sorted(waiting)) or "none"
                raise BackupError(f"{flag}: there is no claim {key}. The claims on {request.node}: {choices}")
            warnings.append(
                f"the claim {key} is not recovered from {request.node}, so it keeps its data despite {flag}"
            )
    return warnings


async def _with_data(scope: _Scope, group: Group, repository: Repository) -> GroupPlan:
    """Return a group's plan with its data or its problems, but without a node."""
    if scope.is_running and (problems := runningnode.problems(group, scope.request.node)):
        return GroupPlan(group, problems=problems)
    decision = await promotion.decide(group, scope.listing, repository, scope.request)
    has_returned = scope.is_running and group.must_finish
    plan = await choose_data(group, repository, scope.request, decision.promotion, has_returned=has_returned)
    return replace(
        plan,
        problems=plan.problems | decision.problems | _other_holds(plan, scope.objects),
        warnings=plan.warnings + decision.warnings,
    )


def _other_holds(plan: GroupPlan, objects: Objects) -> dict[str, str]:
    """Return by claim what keeps pods from using it, except the hold of an interrupted recovery of this node."""
    documents = {claim_key(claim): claim for claim in objects.claims}
    holds = {}
    for claim in plan.waiting:
        if claim.is_held:
            continue
        if hold := decide(UseClaim(KubeObject.from_dict(documents[claim.key]))):
            holds[claim.key] = hold
    return holds


async def _with_nodes(client: AsyncClient, scope: _Scope, plans: Sequence[GroupPlan]) -> list[GroupPlan]:
    """Return the plans with their nodes. The order matters, because each group takes room from the later ones."""
    objects = scope.objects
    users = ClaimUsers(objects.pods, objects.workloads)
    finder = NodeFinder(client, objects.nodes, objects.volumes, users, lost_node=scope.request.node)
    placer = Placer(client, scope.listing, finder, set(scope.request.start_empty))
    return [await _with_node(plan, placer) for plan in plans]


async def _with_node(plan: GroupPlan, placer: Placer) -> GroupPlan:
    needs_node = any(not claim.is_unpinned for claim in plan.waiting)
    if plan.problems or not needs_node:
        return plan
    try:
        if plan.promotion is None:
            return replace(plan, node=await placer.place(plan.group, _sizes(plan)))
        warnings = await placer.place_at_copy(plan.group, _sizes(plan), plan.promotion.node)
        return replace(plan, node=plan.promotion.node, warnings=plan.warnings + warnings)
    except BackupError as error:
        return plan.blocked_by(str(error))


def _sizes(plan: GroupPlan) -> dict[str, int]:
    """Return the disk space that each claim needs at once.

    A failover copy is on its disk already. A replicated volume's margin does not count: it shrinks to what the disk spares.
    """
    sizes = {}
    for claim in plan.unpromoted:
        if annotations_of(claim.volume).get(local.SIZE) == local.RESERVED:
            sizes[claim.key] = quantity.units(str(claim.volume["spec"]["capacity"]["storage"]))
        elif claim.key in plan.copies:
            sizes[claim.key] = plan.copies[claim.key].part.size
    return sizes


def _warnings(scope: _Scope, plans: Sequence[GroupPlan]) -> Iterator[str]:
    yield from scope.survey.warnings
    for plan in plans:
        yield from plan.warnings
        yield from sideeffects.newer_copies(plan, scope.listing)
    if scope.silent_node is not None:
        yield from sideeffects.tolerating_pods(scope.survey, scope.request.node)
        yield from sideeffects.unprotected_claims(scope.objects, scope.request.node)
