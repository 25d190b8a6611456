"""Decides what happens to each claim and pod of a dead node.

A group of claims is recovered completely or not at all. If one claim is blocked, the others and their pods stay on the
dead node, where they continue if it returns. Once a claim of a group is switched, the rest follow even if the node has
returned, because the pod could not start otherwise.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field, replace
from typing import Final

from steersman import quantity
from steersman.client import AsyncClient
from steersman.document import Document, annotations_of
from steersman.types import KubeObject, Node, Pod
from steersman.v1 import cluster_pb2 as pb
from steersman_common.backups.savedobjects import controller_of
from steersman_common.gate import decide
from steersman_common.gate.mounting import UseClaim
from steersman_common.nodes.recovery import recover_command
from steersman_common.notfound import ignoring
from steersman_common.text.shell import shell_command
from steersman_common.volumes import failover, local
from steersman_common.volumes.builder import path_of
from steersman_common.volumes.data import is_provisioned
from steersman_common.volumes.listing import ORPHANED, Listing, compare
from steersman_common.wellknown import UNREACHABLE_TAINT
from steersman_storage.backup.catalog import Backup, SavedVolume
from steersman_storage.backup.newerdata import newer_data
from steersman_storage.backup.noderecovery import promotion, runningnode
from steersman_storage.backup.noderecovery import survey as surveying
from steersman_storage.backup.noderecovery.placing import Placer
from steersman_storage.backup.noderecovery.promotion import Promotion
from steersman_storage.backup.noderecovery.repository import Repository
from steersman_storage.backup.noderecovery.survey import Claim, Group, Objects, Survey, begun_with
from steersman_storage.backup.restic import BackupError
from steersman_storage.backup.selection import claim_key
from steersman_storage.volumes.companions import WORKLOADS, ClaimUsers, claims_of
from steersman_storage.volumes.listing import list_volumes
from steersman_storage.volumes.placement import NodeFinder

LEASE_NAMESPACE: Final = "kube-node-lease"


@dataclass(slots=True)
class GroupPlan:
    """What happens to a group.

    Attributes:
        copies: by claim, its data in `backup`.
        promotion: the claim that gets its failover copy.
        empty: the claims that start empty.
        problems: by claim, why the group is blocked.
    """

    group: Group
    node: str = ""
    backup: Backup | None = None
    promotion: Promotion | None = None
    copies: dict[str, SavedVolume] = field(default_factory=dict)
    empty: set[str] = field(default_factory=set)
    problems: dict[str, str] = field(default_factory=dict)
    warnings: list[str] = field(default_factory=list)

    @property
    def waiting(self) -> list[Claim]:
        """The claims that are still on the dead node."""
        return [claim for claim in self.group.claims if not claim.moved_to]

    @property
    def unpromoted(self) -> list[Claim]:
        """The waiting claims that get no failover copy."""
        return [claim for claim in self.waiting if self.promotion is None or claim.key != self.promotion.claim]

    def block(self, problem: str) -> None:
        self.problems = dict.fromkeys((claim.key for claim in self.waiting or self.group.claims), problem)


@dataclass(slots=True)
class Recovery:
    """The plan for a node. If it `is_running`, the plan has only the groups that `runningnode` selects."""

    node: str
    objects: Objects
    survey: Survey
    is_running: bool = False
    last_contact: str = ""
    groups: list[GroupPlan] = field(default_factory=list)
    warnings: list[str] = field(default_factory=list)

    @property
    def blocked_claims(self) -> set[str]:
        return {claim.key for plan in self.groups if plan.problems for claim in plan.group.claims}

    def attachments(self, staying_claims: set[str]) -> list[Document]:
        """The node's attachments of CSI volumes, except those of the pods that stay."""
        if self.is_running:  # its agent detaches them
            return []
        pods = [pod for pod in self.objects.pods if pod["spec"].get("nodeName") == self.node]
        staying = [
            pod for pod in pods if claims_of(pod) & staying_claims or controller_of(pod).get("kind") == "DaemonSet"
        ]
        keys = {key for pod in staying for key in claims_of(pod)}
        needed = {claim["spec"].get("volumeName") for claim in self.objects.claims if claim_key(claim) in keys}
        return [
            attachment
            for attachment in self.objects.attachments
            if attachment["spec"]["nodeName"] == self.node and volume_of(attachment) not in needed
        ]


def check_dead(node: Node | None, stalled_claims: Sequence[str] = ()) -> None:
    """Raise BackupError unless a node was deleted, or the cluster has declared it lost."""
    ready = node.condition("Ready") if node else None
    if node is not None and (ready is None or ready.status != "Unknown"):
        evidence = "is Ready" if node.ready else "is not Ready, but still sends heartbeats"
        raise _alive(node.name, evidence, stalled_claims)


def _alive(node: str, evidence: str, stalled_claims: Sequence[str]) -> BackupError:
    if stalled_claims:  # a move would need the stalled disk
        return BackupError(
            f"{node} {evidence}, so it is not recovered. Writes to {', '.join(stalled_claims)} hang there. If that "
            f"lasts, switch the machine off, and then run `{recover_command(node)}` again"
        )
    drain = shell_command("steer drain {} --ignore-daemonsets", node)
    move = shell_command("steer volume move --from {}", node)
    return BackupError(
        f"{node} {evidence}, so it is not recovered. If it has just died, repeat the command in 10 "
        f"seconds. To empty a running node, run `{drain}`, then `{move}`"
    )


async def read_objects(client: AsyncClient) -> Objects:
    async def read(*kinds: str) -> list[Document]:
        return [document for kind in kinds for document in (await client.list(kind, "")).items]

    return Objects(
        nodes=await read("v1/Node"),
        pods=await read("v1/Pod"),
        claims=await read("v1/PersistentVolumeClaim"),
        volumes=await read("v1/PersistentVolume"),
        workloads=await read(*WORKLOADS),
        attachments=await read("storage.k8s.io/v1/VolumeAttachment"),
    )


async def make_plan(client: AsyncClient, repository: Repository, request: pb.RecoverNodeRequest) -> Recovery:
    """Plan a recovery, and change nothing. Raises ApiError, BackupError."""
    name, objects = request.node, await read_objects(client)
    nodes = {node.name: node for node in map(Node.from_dict, objects.nodes)}
    survey = surveying.survey(objects, name)
    if not survey.is_known:
        raise BackupError(f'there is no node "{name}", and no pod or volume is left of it: see `steer get nodes`')
    listing = await list_volumes(client)
    recovery = Recovery(name, objects, survey)
    stalled_claims = [claim.key for group in survey.groups for claim in group.claims if claim.is_stalled]
    try:
        check_dead(nodes.get(name), stalled_claims)
        if name in nodes and name not in listing.unsearched:
            raise _alive(name, "is not Ready, but its agent answers", stalled_claims)
    except BackupError as error:
        if not runningnode.has_work(survey):
            raise BackupError(". ".join([str(error), *runningnode.advice(survey, name)])) from None
        recovery.is_running = True
        recovery.survey = survey = runningnode.narrowed(survey, name)
    if request.only_missing_data and not recovery.is_running:
        raise BackupError(
            f"{name} has stopped answering since the plan was made, so nothing was changed. Repeat the command"
        )
    recovery.warnings += [*_check_flags(request, objects, survey), *survey.warnings]
    for group in survey.groups:
        recovery.groups.append(await _plan_group(recovery, group, listing, repository, request))
    # A promotion takes seconds, and cannot choose its node. A restore may take hours.
    recovery.groups.sort(key=lambda plan: (bool(plan.copies), plan.promotion is None))
    users = ClaimUsers(objects.pods, objects.workloads)
    finder = NodeFinder(client, objects.nodes, objects.volumes, users, lost_node=name)
    placer = Placer(client, listing, finder, set(request.start_empty))
    for plan in recovery.groups:
        await _place(plan, placer)
        recovery.warnings += [*plan.warnings, *_newer_data(plan, listing)]
    if name in nodes and not recovery.is_running:
        recovery.warnings += [*_tolerating_pods(recovery), *_unprotected_claims(recovery)]
        recovery.last_contact = await _last_contact(client, nodes[name])
    return recovery


async def _plan_group(
    recovery: Recovery, group: Group, listing: Listing, repository: Repository, request: pb.RecoverNodeRequest
) -> GroupPlan:
    """Choose a group's data."""
    if recovery.is_running and (problems := runningnode.problems(group, recovery.node)):
        return GroupPlan(group, problems=problems)
    decision = await promotion.decide(group, listing, repository, request)
    has_returned = recovery.is_running and group.must_finish
    plan = await choose_data(group, repository, request, decision.promotion, has_returned=has_returned)
    plan.problems |= decision.problems
    plan.warnings += decision.warnings
    documents = {claim_key(claim): claim for claim in recovery.objects.claims}
    for claim in plan.waiting:
        if not claim.is_held and (hold := decide(UseClaim(KubeObject.from_dict(documents[claim.key])))):
            plan.problems[claim.key] = hold
    return plan


async def _place(plan: GroupPlan, placer: Placer) -> None:
    if plan.problems or all(claim.is_unpinned for claim in plan.waiting):
        return
    try:
        if plan.promotion:
            plan.warnings += await placer.place_at_copy(plan.group, _sizes(plan), plan.promotion.node)
            plan.node = plan.promotion.node
        else:
            plan.node = await placer.place(plan.group, _sizes(plan))
    except BackupError as error:
        plan.block(str(error))


async def _last_contact(client: AsyncClient, node: Node) -> str:
    """Return the time of a dead node's last heartbeat, or "" if it is unknown."""
    with ignoring("NotFound", "Forbidden"):
        lease = await client.get("coordination.k8s.io/v1/Lease", node.name, LEASE_NAMESPACE)
        return str(lease["spec"].get("renewTime", ""))
    return ""


def _unprotected_claims(recovery: Recovery) -> Iterator[str]:
    """Yield a warning for the claims on other nodes whose failover copies are on the dead node."""
    node, claims = recovery.node, []
    for volume in compare(recovery.objects.volumes, recovery.objects.nodes, {}):
        if volume.phase == "Bound" and annotations_of(volume.document).get(failover.NODE) == node != volume.node:
            claims.append(volume.claim)
    if claims:
        yield (
            f"the failover copies of {', '.join(sorted(claims))} are on {node}, so these claims have no protection now. "
            f"They get it back when {node} returns. If it is gone for good, run "
            f"`{shell_command('steer delete node {}', node)}`, and other nodes make new copies"
        )


def _tolerating_pods(recovery: Recovery) -> Iterator[str]:
    """Yield a warning for each pod whose replacement neither a taint nor a volume keeps off the dead node."""
    keys = {claim.key for group in recovery.survey.groups for claim in group.claims}
    for document in recovery.survey.pods:
        pod = Pod.from_dict(document)
        tolerates = any(
            toleration.key in ("", UNREACHABLE_TAINT) and toleration.effect in ("", "NoSchedule")
            for toleration in pod.spec.tolerations
        )
        if tolerates and controller_of(document) and not claims_of(document) & keys:
            yield (
                f"pod {pod.key} tolerates unreachable nodes, so its replacement may be scheduled to {recovery.node} "
                f"again. To prevent that, first run `{shell_command('steer delete node {}', recovery.node)}`"
            )


def _check_flags(request: pb.RecoverNodeRequest, objects: Objects, survey: Survey) -> Iterator[str]:
    """Yield a warning for each named claim that has left the node, as in a repeated command. Raises BackupError."""
    waiting = {claim.key for group in survey.groups for claim in group.claims if not claim.moved_to}
    for flag, keys in (("--start-empty", set(request.start_empty)), ("--backup", set(request.named_backups) - {""})):
        for key in sorted(keys - waiting):
            if key not in map(claim_key, objects.claims):
                choices = ", ".join(sorted(waiting)) or "none"
                raise BackupError(f"{flag}: there is no claim {key}. The claims on {request.node}: {choices}")
            yield f"the claim {key} is not recovered from {request.node}, so it keeps its data despite {flag}"


async def choose_data(
    group: Group,
    repository: Repository,
    request: pb.RecoverNodeRequest,
    promoted: Promotion | None,
    *,
    has_returned: bool,
) -> GroupPlan:
    plan, wanted = GroupPlan(group, promotion=promoted), []
    for claim in plan.unpromoted:
        if not is_provisioned(claim.volume) and not (claim.is_unpinned and claim.key in request.start_empty):
            plan.problems[claim.key] = _foreign_volume_problem(claim, request.node)
        elif claim.key in request.start_empty:
            plan.empty.add(claim.key)
        else:
            wanted.append(claim)
    if not wanted:
        return plan
    begun = begun_with(group)
    named = {request.named_backups[claim.key] for claim in wanted if claim.key in request.named_backups}
    if len(named) > 1:
        plan.block(f"--backup names several backups for the claims of one pod: {', '.join(sorted(named))}. Name one")
        return plan
    for_all = "" if begun else request.named_backups.get("", "")  # only a claim's own flag may mix backups
    backup = named.pop() if named else for_all
    sources = await asyncio.to_thread(repository.sources_for, wanted, request.node, named=backup, begun=begun)
    plan.backup, plan.copies, plan.warnings = sources.backup, sources.volumes, sources.warnings
    for key, problem in sources.problems.items():
        if sources.is_unreadable:
            advice = "Repeat the command when that is fixed"
        elif has_returned:
            advice = (
                f"Its data is on {request.node}, which has returned. `steer volume list` shows how to switch its pod's "
                "other claims back to their copies there"
            )
        else:
            advice = f"To continue without its data, add {shell_command('--start-empty {}', key)}"
        plan.problems[key] = f"{problem}. {advice}"
    for key in plan.copies:
        if plan.backup and request.backups.get(key, plan.backup.manifest.id) != plan.backup.manifest.id:
            plan.problems[key] = (
                f"its best copy is now in backup {plan.backup.manifest.id}, which you have not confirmed. Repeat the command"
            )
    return plan


def _foreign_volume_problem(claim: Claim, node: str) -> str:
    spec, name = claim.volume["spec"], claim.volume["metadata"]["name"]
    source = spec.get("local") or spec.get("hostPath")
    if source is None:
        return f"its volume {name} is tied to {node}, and backups do not include it. Restore it with its driver's tools"
    problem = f"its volume {name} was made by hand, so no backup has its files in {source['path']}"
    if claim.is_unpinned:
        flag = shell_command("--start-empty {}", claim.key)
        return f"{problem}. To start its pod with whatever another node has in that directory, add {flag}"
    return f"{problem}. Bring {node} back, or put the files on another node and create the volume and the claim again"


def _sizes(plan: GroupPlan) -> dict[str, int]:
    """Return the disk space that each claim needs at once."""
    sizes = {}
    for claim in plan.unpromoted:
        if annotations_of(claim.volume).get(local.SIZE) == local.RESERVED:
            sizes[claim.key] = quantity.units(str(claim.volume["spec"]["capacity"]["storage"]))
        elif claim.key in plan.copies:
            sizes[claim.key] = plan.copies[claim.key].part.size
    return sizes


def _newer_data(plan: GroupPlan, listing: Listing) -> Iterator[str]:
    """Yield a warning for each other copy that may have more than the backup."""
    if plan.backup is None:
        return
    places = {(plan.node, str(path_of(claim.volume))) for claim in plan.waiting if claim.key in plan.copies}
    renamed = [copy for copy in listing.volumes if copy.status == ORPHANED and (copy.node, copy.path) in places]
    for copy in renamed:
        if copy.document.get("uid") != "":  # otherwise an interrupted recovery has left it
            yield (
                f"{copy.node} has an orphaned copy of claim {copy.claim}, which may have newer data than the backup. The "
                "recovery keeps it under a new name, which `steer volume list` shows afterwards"
            )
    others = replace(listing, volumes=[volume for volume in listing.volumes if volume not in renamed])
    for key in plan.copies:
        yield from newer_data(plan.backup, others, *key.split("/"))


def volume_of(attachment: Document) -> str:
    return str(attachment["spec"]["source"].get("persistentVolumeName") or attachment["metadata"]["name"])
