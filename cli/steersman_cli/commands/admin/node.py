"""`node recover`: bring a dead node's applications back on other nodes. The leader does the work."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from typing import Final

import click
from google.protobuf.json_format import MessageToDict

from steersman import config as configuration
from steersman.client import AsyncClient
from steersman.clock import SystemClock, SystemEntropy
from steersman.document import annotations_of
from steersman.errors import ApiError
from steersman.types import Node, Pod
from steersman.v1 import cluster_pb2 as pb
from steersman_cli.commands.admin import lostwrites
from steersman_cli.commands.admin.reboots.steps import reboot_step
from steersman_cli.framework.confirmation import confirm, yes_option
from steersman_cli.framework.options import dry_run_flag
from steersman_cli.framework.output import DATA_FORMATS, aligned, format_option, print_data, print_line, print_warnings
from steersman_cli.framework.progress import TransferProgress, on_interrupt, transfer_progress
from steersman_cli.framework.session import Session
from steersman_cli.framework.units import duration_option
from steersman_common.nodes.recovery import (
    BLOCKED,
    DELETE,
    DONE,
    KEEP,
    RECOVERED_OUTAGE,
    REPLACE,
    RESTORE,
    START_EMPTY,
    outage_of,
)
from steersman_common.notfound import or_none
from steersman_common.text.durations import human_duration
from steersman_common.text.shell import shell_command
from steersman_common.volumes.data import HELD, awaits_acceptance, held_message
from steersman_common.volumes.local import OTHER_COPY_FOUND

Plan = pb.NodeRecoveryPlan

CALL_TIMEOUT_S: Final = 30.0
POLL_S: Final = 0.25
LEADER_WAIT_S: Final = 60.0  # how long the cluster may be without a leader
MAX_RESTARTS: Final = 3  # after changes of leader
CLAIM_ACTIONS: Final = {
    RESTORE: "restore",
    START_EMPTY: "start empty",
    DONE: "already moved",
    BLOCKED: "cannot recover",
}
POD_ACTIONS: Final = {
    REPLACE: "delete, so that its controller replaces it",
    DELETE: "delete. It has no controller, so create it again yourself",
    KEEP: "keep, because its claim cannot be recovered",
}


@click.group()
def node() -> None:
    """Recover from the loss of a node or its disk.

    \b
    Examples:
      steer node recover node-2
    """


node.add_command(reboot_step)


@node.command()
@click.argument("name", metavar="NODE")
@click.option(
    "--start-empty",
    multiple=True,
    metavar="[NAMESPACE/]CLAIM",
    help="Give this claim an empty volume instead of its data. Can be repeated.",
)
@click.option(
    "--backup",
    multiple=True,
    metavar="[[NAMESPACE/]CLAIM=]ID",
    help="Restore all claims, or this claim and its pod's others, from this backup. Can be repeated.",
)
@dry_run_flag("Only show the plan.")
@yes_option("Do not ask: the machine is off.")
@duration_option("--timeout", default="2m", text="How long to wait for the new pods to be ready; 0 to not wait.")
@format_option
@click.pass_obj
def recover(
    session: Session,
    /,
    *,
    name: str,
    start_empty: tuple[str, ...],
    backup: tuple[str, ...],
    dry_run: bool,
    yes: bool,
    timeout: float,
    output: str,
) -> None:
    """Bring a dead node's applications back on other nodes. The machine must be off.

    The node's pods are replaced, and its local volumes are restored from the backup schedule's repository. A
    replicated volume gets its failover copy, unless a backup is newer. You need no
    repository or password, but the permission to set the schedule. The command shows its plan and asks first. It can be
    interrupted and repeated. Nothing on the node's disks is erased.

    If the node runs but has lost a disk, its replicated volumes whose data is missing get their failover copies. Its
    other pods are left alone.

    Exit code 1: the node runs and has no such volume, a claim cannot be recovered or is held, or a pod did not become
    ready.

    \b
    Examples:
      steer node recover node-2 --dry-run
      steer node recover node-2
      steer node recover node-2 --yes --start-empty shop/cache-0
      steer node recover node-2 --backup shop/data-db-0=20260314-031700-x7k2
    """
    name = name.removeprefix("node/")
    session.namespace = session.namespace or configuration.load(session.config, session.cluster).namespace
    claims = [_claim_key(claim, session.namespace) for claim in start_empty]
    named = _named_backups(backup, session.namespace)
    plan = _run(session, pb.RecoverNodeRequest(node=name, start_empty=claims, named_backups=named, dry_run=True))
    has_work = _has_work(plan)
    if output not in DATA_FORMATS or (has_work and not dry_run):
        for line in _plan_lines(plan):
            print_line(line, err=output in DATA_FORMATS)
    print_warnings(plan.warnings)
    problems = list(_problems(plan))
    if has_work and not dry_run:
        print_warnings([] if yes else problems)
        confirm(_question(name, plan), yes=yes)
        request = pb.RecoverNodeRequest(node=name, start_empty=claims, named_backups=named)
        request.only_missing_data = plan.node_is_running
        if not yes:  # with --yes, an older copy may take the place of one that turns out to be damaged
            request.backups.update({claim.name: claim.backup for claim in plan.claims if claim.action != DONE})
        with on_interrupt("The recovery continues in the cluster. Repeat the command to see its result."):
            plan = _merged(plan, _run(session, request))
            problems = [*_problems(plan), *session.run(lambda client: _pod_problems(client, plan, timeout))]
        for line in (*_outcome(plan), *session.run(lambda client: _next_steps(client, name, plan))):
            print_line(line, err=output in DATA_FORMATS)
    elif not has_work:
        for line in _claim_outcomes(plan.recovered):
            print_line(line, err=output in DATA_FORMATS)
        if not problems:
            print_line(f"Nothing is left to recover from {name}.", err=output in DATA_FORMATS)
    if not dry_run and (has_work or not problems):
        print_warnings(session.run(lambda client: _declare_dead(client, name)))
    if output in DATA_FORMATS:
        print_data(output, MessageToDict(plan))
    if problems:
        verb = "cannot be" if dry_run or not has_work else "was not"
        raise click.ClickException("\n  ".join([f"{name} {verb} recovered completely:", *problems]))


async def _declare_dead(client: AsyncClient, name: str) -> list[str]:
    """Let autoscalers stop waiting for a node's metrics. Return the warnings."""
    try:
        node = await or_none(client.get(Node, name))
        if node is not None and (outage := outage_of(node)):
            await client.patch(Node, name, {"metadata": {"annotations": {RECOVERED_OUTAGE: outage}}})
    except ApiError as error:
        return [f"autoscalers may not scale down during the first hour of the outage: cannot annotate {name}: {error}"]
    return []


def _claim_key(claim: str, namespace: str) -> str:
    return claim if "/" in claim else f"{namespace}/{claim}"


def _named_backups(values: Sequence[str], namespace: str) -> dict[str, str]:
    """Return the values of --backup by claim, or by "" for all claims."""
    named: dict[str, str] = {}
    for value in values:
        claim, _, backup = value.rpartition("=")
        key = _claim_key(claim, namespace) if claim else ""
        if not backup or named.setdefault(key, backup) != backup:
            raise click.BadParameter(
                f"give one ID for {key or 'all claims'}: see `steer backup list`", param_hint="--backup"
            )
    return named


def _run(session: Session, request: pb.RecoverNodeRequest) -> Plan:
    """Have the leader plan or carry out a recovery. After a change of leader, start it again."""
    with transfer_progress() as progress:
        for _ in range(1 + MAX_RESTARTS):
            request.id = SystemEntropy().uid()
            if (result := session.run(lambda client: _follow(client, request, progress))) is not None:
                if result.error:
                    raise click.ClickException(result.error)
                return result.recovery
            progress.warn("the leader has changed, so the recovery starts again where it stopped")
    raise click.ClickException("the leader keeps changing: check `steer cluster status`, and repeat the command")


async def _follow(
    client: AsyncClient, request: pb.RecoverNodeRequest, progress: TransferProgress
) -> pb.BackupJobResult | None:
    """Start a recovery and show its steps. Returns None if the leader has forgotten it."""
    await _call(client, "RecoverNode", request)
    known_steps = shown_bytes = 0
    while True:
        state = await or_none(
            _call(client, "GetNodeRecovery", pb.GetNodeRecoveryRequest(id=request.id, known_steps=known_steps))
        )
        if state is None:
            return None
        known_steps += len(state.steps)
        for step in state.steps:
            if step.warning:
                progress.warn(step.text)
            else:
                progress.begin(step.text, step.total_bytes or None)
                shown_bytes = 0
        progress.advance(state.done_bytes - shown_bytes)
        shown_bytes = state.done_bytes
        if state.HasField("result"):
            return state.result


async def _call(
    client: AsyncClient, method: str, request: pb.RecoverNodeRequest | pb.GetNodeRecoveryRequest
) -> pb.NodeRecovery:
    """Make a call, and repeat it while there is no leader. Raises ApiError."""
    clock = SystemClock()
    deadline = clock.monotonic() + LEADER_WAIT_S
    while True:
        try:
            state: pb.NodeRecovery = await client.transport.unary("Cluster", method, request, timeout=CALL_TIMEOUT_S)
        except ApiError as error:
            if error.reason not in ("ServiceUnavailable", "Timeout") or clock.monotonic() > deadline:
                raise
            await asyncio.sleep(POLL_S)
        else:
            return state


def _has_work(plan: Plan) -> bool:
    has_pods = any(pod.action != KEEP for pod in plan.pods)
    return has_pods or bool(plan.attachments) or any(claim.action != BLOCKED for claim in plan.claims)


def _merged(shown: Plan, result: Plan) -> Plan:
    """Add the claims that an earlier leader, or a recovery that was already running, has finished.

    Their loss comes from the cluster, and not from the plan that was shown: an older copy may have replaced a damaged one.
    """
    names = {claim.name for claim in result.claims}
    recovered = {claim.name: claim for claim in result.recovered}
    for claim in shown.claims:
        if claim.name not in names:
            result.claims.append(recovered.pop(claim.name, Plan.Claim(name=claim.name, action=DONE)))
    result.ClearField("recovered")
    result.recovered.extend(recovered.values())
    if not any(claim.action == BLOCKED for claim in result.claims):
        uids = {workload.uid for workload in result.workloads}
        result.workloads.extend(workload for workload in shown.workloads if workload.uid not in uids)
    return result


def _plan_lines(plan: Plan) -> Iterator[str]:
    rows = [["CLAIM", "ACTION", "TO NODE", "BACKUP", "LOST WRITES", "COPY"]]
    for claim in plan.claims:
        copy = "live" if claim.live_reason else "consistent"
        action = (
            "promote its failover copy"
            if claim.failover_copy and claim.action == RESTORE
            else CLAIM_ACTIONS[claim.action]
        )
        rows.append(
            [
                claim.name,
                action,
                claim.node or "-",
                claim.backup or "-",
                lostwrites.amount(claim),
                copy if claim.backup_time else "-",
            ]
        )
    if plan.claims:
        yield from (*aligned(rows), "")
    yield from lostwrites.explanation(plan)
    if plan.pods:
        yield from (*aligned([["POD", "ACTION"], *([pod.name, POD_ACTIONS[pod.action]] for pod in plan.pods)]), "")
    if plan.attachments:
        yield from (*aligned([["CSI VOLUME", "ACTION"], *([volume, "detach"] for volume in plan.attachments)]), "")


def _problems(plan: Plan) -> Iterator[str]:
    for claim in plan.claims:
        if claim.action == BLOCKED:
            yield f"claim {claim.name}: {claim.problem}"


def _question(name: str, plan: Plan) -> str:
    if plan.node_has_returned:
        return f"Finish the interrupted recovery of {name}?"
    lines = []
    if not plan.node_is_running:
        lines.append(f"If {name} still runs, for example without its network, its applications will run twice.")
    if any(claim.action == RESTORE and claim.failover_copy for claim in plan.claims):
        lines.append("The promoted claims will lack everything that was written after their failover copy's time.")
    if any(claim.action == RESTORE and not claim.failover_copy for claim in plan.claims):
        lines.append("The restored claims will lack everything that was written after their backup.")
    lines.append(f"Is this data on {name} gone for good?" if plan.node_is_running else f"Is {name} switched off?")
    return "\n".join(lines)


async def _pod_problems(client: AsyncClient, plan: Plan, timeout_s: float) -> list[str]:
    """Return why pods do not run again. Waiting is useless if a claim is held for its owner."""
    holds = []
    for entry in plan.claims:
        namespace, _, name = entry.name.partition("/")
        claim = await or_none(client.get("persistentvolumeclaims", name, namespace))
        if claim is not None and awaits_acceptance(claim):
            reason = held_message(namespace, name, annotations_of(claim)[HELD])
            holds.append(f"no pod starts on claim {entry.name}: {reason}")
    return holds or await _wait(client, plan.workloads, timeout_s)


async def _wait(client: AsyncClient, workloads: Sequence[Plan.Workload], timeout_s: float) -> list[str]:
    """Wait until the workloads have their ready pods again. Returns a problem for each that does not."""
    waiting = list(workloads) if timeout_s else []
    for workload in waiting:
        print_line(f"waiting for the pods of {workload.name} in {workload.namespace}", err=True)
    with suppress(TimeoutError):
        async with asyncio.timeout(timeout_s):
            while waiting := [workload for workload in waiting if not await _is_back(client, workload)]:
                await asyncio.sleep(POLL_S)
    return [
        f"{workload.name} is not ready after {human_duration(timeout_s)}: see "
        f"`{shell_command('steer why {}', workload.name, namespace=workload.namespace)}`"
        for workload in waiting
    ]


async def _is_back(client: AsyncClient, workload: Plan.Workload) -> bool:
    kind, _, name = workload.name.partition("/")
    expected = workload.pods
    if kind in ("replicaset", "statefulset"):  # it may have been scaled down meanwhile, as by a rollout
        owner = await or_none(client.get(kind, name, workload.namespace))
        expected = min(expected, owner["spec"]["replicas"] if owner else 0)
    pods = [pod for pod in await client.list(Pod, workload.namespace) if pod.ready and not pod.deleting]
    return sum(any(owner.uid == workload.uid for owner in pod.metadata.owner_references) for pod in pods) >= expected


def _claim_outcomes(claims: Iterable[Plan.Claim]) -> Iterator[str]:
    for claim in claims:
        if claim.action == RESTORE and claim.failover_copy:
            yield f"claim {claim.name} has its failover copy on {claim.node}, from {claim.backup_time}"
        elif claim.action == RESTORE:
            copy = "a live copy in " if claim.live_reason else ""
            yield f"claim {claim.name} restored on {claim.node} from {copy}backup {claim.backup} of {claim.backup_time}"
        elif claim.action == START_EMPTY:
            yield f"claim {claim.name} starts empty{f' on {claim.node}' if claim.node else ''}"
        elif claim.action == DONE:
            yield f"claim {claim.name} was already recovered"
        if claim.action in (RESTORE, DONE):
            yield lostwrites.outcome(claim)


def _outcome(plan: Plan) -> Iterator[str]:
    yield from _claim_outcomes((*plan.claims, *plan.recovered))
    for pod in plan.pods:
        if pod.action == DELETE:
            yield f"pod {pod.name} deleted. It has no controller, so create it again yourself"
        elif pod.action == REPLACE:
            yield f"pod {pod.name} deleted"


async def _next_steps(client: AsyncClient, name: str, plan: Plan) -> list[str]:
    lines = [""]
    if plan.node_has_returned:
        return [
            *lines,
            f"The copies on {name} may have newer data. `steer volume list` shows how to switch back to them.",
        ]
    if plan.node_is_running:
        return [*lines, f"If the disk of {name} comes back, its data is kept, and `steer volume list` shows it."]
    with suppress(ApiError):
        if any(member.name == name for member in (await client.cluster_status()).members):
            lines.append(f"{name} is also a control plane member. `steer cluster status` shows how many more may fail.")
    if plan.node_exists:
        lines.append(f"If {name} is gone for good, run `{shell_command('steer delete node {}', name)}`.")
    rejoining = "it rejoins by itself" if plan.node_exists else "it needs a token from `steer token create` to rejoin"
    lines.append(f"If {name} returns, {rejoining}, and the deleted pods do not continue there.")
    if any(claim.action != BLOCKED for claim in plan.claims):
        lines.append(
            "Its copies of the recovered claims are kept, and may have newer data. The claims then get the condition "
            f"{OTHER_COPY_FOUND}, and `steer volume list` compares the copies. Keep the machine's disks until you have decided."
        )
    return lines
