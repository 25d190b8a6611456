"""Derives findings from the members' status, the nodes' conditions and the agents' host checks. Pure."""

from __future__ import annotations

import datetime as dt
from collections import Counter
from collections.abc import Iterator, Sequence
from typing import Any, Final

from steersman.types import Node
from steersman.v1 import cluster_pb2
from steersman_common.annotations import EVENT_CAUSE, EVENT_CHECK, EVENT_FIX
from steersman_common.checks.findings import HOST_CHECK_FAILED, HOST_CHECKED, Finding, Status, error, ok, warning
from steersman_common.cluster.relocation import FIND_MEMBERS
from steersman_common.network import nat, podencryption
from steersman_common.nodes import silences
from steersman_common.nodes.conditionfields import PodNetworkProblem
from steersman_common.nodes.faults import FaultKind, faults_of
from steersman_common.text.durations import human_duration
from steersman_common.text.shell import shell_command

MAX_NAMES: Final = 5
SILENCE_WINDOW_H: Final = 24


def judge_members(members: cluster_pb2.MembersResponse) -> list[Finding]:
    check = "members"
    health = f"{members.well} of {members.voters} voting members healthy"
    all_members: list[cluster_pb2.Member | cluster_pb2.EtcdMember] = [*members.members, *members.etcd]
    findings = []
    for member in all_members:
        name = f"etcd member {member.name}" if isinstance(member, cluster_pb2.EtcdMember) else member.name
        if member.problem or not member.reachable:
            message = (
                f"{name}: {member.problem or 'not reachable from the leader'} ({health}, {members.majority} needed)"
            )
            fix = f"on {member.name}, run `steer doctor`; in a lab, run `steer lab status`"
            findings.append((warning if members.well >= members.majority else error)(check, message, fix))
    return findings or [ok(check, f"{health}, {members.leader} is the leader")]


def judge_nodes(nodes: Sequence[Node]) -> list[Finding]:
    check = "nodes"
    if not nodes:
        return [warning(check, "the cluster has no nodes, so no pod can run", "steer token create")]
    reporting = [node for node in nodes if node.condition(PodNetworkProblem.TYPE) is not None]
    affected: dict[tuple[str, str], list[str]] = {}
    for node in nodes:
        for problem in _problems(node, reporting):
            affected.setdefault(problem, []).append(node.name)
    findings = [
        error(check, f"{_format_names(names)}: {problem}", fix or shell_command("steer why node/{}", names[0]))
        for (problem, fix), names in affected.items()
    ]
    if terminating := [node.name for node in nodes if node.metadata.deletion_timestamp]:
        fix = shell_command("steer why node/{}", terminating[0])
        findings.append(warning(check, f"{_format_names(terminating)}: terminating", fix))
    if all(node.spec.unschedulable for node in nodes):
        findings.append(warning(check, "every node is cordoned", shell_command("steer uncordon {}", nodes[0].name)))
    return findings or [ok(check, f"{len(nodes)} Ready, and no condition reports a problem")]


def judge_silences(nodes: Sequence[Node], now: dt.datetime) -> list[Finding]:
    """Warn about nodes that were lost more than once lately, unless they were cordoned then."""
    start = now - dt.timedelta(hours=SILENCE_WINDOW_H)
    groups: dict[tuple[str, ...], dict[str, list[silences.Silence]]] = {}  # nodes with the same causes share a warning
    for node in nodes:
        recorded = silences.recorded(node.metadata.annotations)
        recent = [silence for silence in recorded if silence.ended > start and not silence.cordoned]
        if len(recent) > 1:
            groups.setdefault(tuple(sorted(silence.cause for silence in recent)), {})[node.name] = recent
    findings = []
    for causes, by_node in groups.items():
        shared = [silence for recent in by_node.values() for silence in recent]
        counts = Counter(causes).most_common()
        times = f"{'at least ' if len(causes) == silences.MAX_KEPT else ''}{len(causes)} times"
        longest = human_duration(max(silence.seconds for silence in shared))
        reasons = "; ".join(f"{silences.DESCRIPTIONS.get(cause, cause)} ({count}x)" for cause, count in counts)
        message = (
            f"{_format_names(list(by_node))}: silent {times} in the last {SILENCE_WINDOW_H} hours, "
            f"for up to {longest}: {reasons}"
        )
        advice = next(silence.advice for silence in shared if silence.cause == counts[0][0])
        findings.append(warning("silences", message, advice))
    return findings


def judge_encryption(nodes: Sequence[Node], *, allows_clear_text: bool = False) -> list[Finding]:
    """Check that all Ready nodes encrypt pod traffic. If none does, only warn about public addresses."""
    check = "encryption"
    conditions = {node.name: node.condition(podencryption.CONDITION) for node in nodes if node.ready}
    if not any(conditions.values()):
        exposure = nat.clear_text(nat.Addresses.of(node) for node in nodes if node.ready)
        return [warning(check, exposure, nat.ENCRYPT)] if exposure and not allows_clear_text else []
    findings = []
    if unencrypted := [name for name, condition in conditions.items() if condition is None]:
        message = f"{_format_names(unencrypted)}: no WireGuard keys, so the other nodes exchange no pod traffic with it"
        findings.append(error(check, message, "pass --encrypt-pod-traffic to all members"))
    blocked: dict[str, list[str]] = {}
    for node in nodes:
        if node.ready and (fields := podencryption.PodTrafficEncrypted.of(node)) and fields.rotation_problem:
            blocked.setdefault(fields.rotation_problem, []).append(node.name)
    findings += [
        warning(
            check,
            f"{_format_names(names)}: the WireGuard keys are not rotated: {cause}",
            shell_command("steer describe node {}", names[0]),
        )
        for cause, names in blocked.items()
    ]
    return findings or [ok(check, "all Ready nodes encrypt pod traffic with WireGuard")]


def _problems(node: Node, others: Sequence[Node]) -> Iterator[tuple[str, str]]:
    """Word a node's faults as (description, fix). The fix is empty if the node's condition suggests none."""
    for kind, condition in faults_of(node):
        if kind is FaultKind.SILENT:
            fix = f"run `steer doctor` on the node; {FIND_MEMBERS} there"
            yield (
                f"NotReady ({condition.message})",
                f"{fix}. If the machine is dead, run `steer node recover NODE`",
            )
            if path := PodNetworkProblem.large_packets_lost_to(node.name, others):
                yield path.cause, path.fix
        elif kind is FaultKind.NOT_READY:
            yield f"NotReady ({condition.message})", ""
        elif kind is FaultKind.POD_NETWORK and (problem := PodNetworkProblem.of(node)):
            yield from ((f"{condition.type} ({cause})", fix) for cause, fix in problem.faults())
        else:
            yield f"{condition.type} ({condition.message})", ""


def judge_host_events(events: Sequence[dict[str, Any]], nodes: Sequence[Node]) -> list[Finding]:
    """One warning for each problem that the agents of these nodes last found on their hosts."""
    return [
        Finding(
            problem.check, Status.WARNING, f"{_format_names(names)}: {problem.message}", problem.fix, on_host=problem
        )
        for problem, names in host_problems(events, nodes).items()
    ]


def host_problems(events: Sequence[dict[str, Any]], nodes: Sequence[Node]) -> dict[Finding, list[str]]:
    """The problems that the agents of these nodes last found on their hosts, each with the names of its nodes."""
    current: dict[str, dict[str, Finding]] = {node.name: {} for node in nodes}  # by node and check
    relevant = (event for event in events if event.get("reason") in (HOST_CHECKED, HOST_CHECK_FAILED))
    for event in sorted(
        relevant, key=lambda event: (event.get("lastTimestamp") or "", event["reason"] != HOST_CHECKED)
    ):
        node_problems = current.get(event["involvedObject"].get("name"), {})
        if event["reason"] == HOST_CHECKED:
            node_problems.clear()
        else:
            problem = _host_problem(event)
            node_problems[problem.check] = problem
    affected: dict[Finding, list[str]] = {}
    for name, node_problems in current.items():
        for problem in node_problems.values():
            affected.setdefault(problem, []).append(name)
    return affected


def _host_problem(event: dict[str, Any]) -> Finding:
    fields = event.get("metadata", {}).get("annotations") or {}
    return warning(
        fields.get(EVENT_CHECK, "host"), fields.get(EVENT_CAUSE, event.get("message", "")), fields.get(EVENT_FIX, "")
    )


def _format_names(names: list[str]) -> str:
    more = f" and {len(names) - MAX_NAMES} more" if len(names) > MAX_NAMES else ""
    return ", ".join(sorted(names)[:MAX_NAMES]) + more
