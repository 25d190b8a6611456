"""Asks this host's agent whether its node is Ready, and what its self-test has found. This needs no control plane."""

from __future__ import annotations

from contextlib import closing
from http.client import HTTPConnection, HTTPException
from typing import Final

import msgspec

from steersman_common.checks.findings import Finding, error, ok, skipped, warning
from steersman_common.nodes.conditionfields import PodNetworkProblem
from steersman_node.checks.ports import Port

CHECK: Final = "node"
NETWORK_CHECK: Final = "pod network"
PAGE: Final = "readiness"  # on the agent's metrics listener
TIMEOUT_S: Final = 10.0  # a busy agent may take a while
MAX_PAGE_BYTES: Final = 1 << 20
READ_LOG: Final = "sudo journalctl -n 50 -u steersman-node"
LOOPBACK: Final = {"": "127.0.0.1", "0.0.0.0": "127.0.0.1", "::": "::1"}


class Readiness(msgspec.Struct, frozen=True, rename="camel"):
    """What an agent knows about its node.

    Attributes:
        problem: why the node cannot run pods, or "".
        lease_expired: whether the control plane has not confirmed a heartbeat in time, and so takes the node for lost.
        session_problem: why the last session ended or was refused, or "" if no member has been asked yet.
        network: the fault that the self-test has found.
    """

    node: str
    problem: str = ""
    connected: bool = True
    lease_expired: bool = False
    session_problem: str = ""
    network: PodNetworkProblem | None = None


def check(listener: Port | None) -> list[Finding]:
    """Check a running agent, given its metrics listener."""
    if listener is None:
        return [skipped(CHECK, "the agent cannot be asked whether the node is Ready: --metrics-listen is turned off")]
    address = LOOPBACK.get(listener.address, listener.address)
    try:
        with closing(HTTPConnection(address, listener.number, timeout=TIMEOUT_S)) as connection:
            connection.request("GET", f"/{PAGE}")
            response = connection.getresponse()
            return judge(msgspec.json.decode(response.read(MAX_PAGE_BYTES), type=Readiness))
    except (OSError, HTTPException, msgspec.MsgspecError) as problem:
        message = f"the agent does not answer on port {listener.number}, so the node may not be Ready: {problem}"
        return [warning(CHECK, message, READ_LOG)]


def judge(readiness: Readiness) -> list[Finding]:
    findings = [_judge_node(readiness)]
    if readiness.network is not None:
        findings += [error(NETWORK_CHECK, cause, fix) for cause, fix in readiness.network.faults()]
    elif findings[0].is_problem:
        findings.append(skipped(NETWORK_CHECK, "the self-test is incomplete until the node is Ready"))
    else:
        findings.append(ok(NETWORK_CHECK, "the self-test has found no fault"))
    return findings


def _judge_node(readiness: Readiness) -> Finding:
    not_ready = f"{readiness.node} is not Ready"
    if readiness.problem:
        return error(CHECK, f"{not_ready}: {readiness.problem}", READ_LOG)
    if readiness.connected and not readiness.lease_expired:
        return ok(CHECK, f"{readiness.node} is Ready")
    reason = f" ({readiness.session_problem})" if readiness.session_problem else ""
    if not readiness.lease_expired:
        return warning(CHECK, f"the agent is reconnecting to the control plane{reason}", "run `steer doctor` again")
    paths = readiness.network.explained_paths() if readiness.network else []
    if limited := next((path for path in paths if path.reachable), None):
        return error(
            CHECK, f"{not_ready}: its session with the control plane stalls, as large packets are lost", limited.fix
        )
    fix = (
        "run `steer doctor` on a control host; if a member accepts connections but they time out, look for the loss of "
        "large packets with `tracepath MEMBER`, and lower this host's MTU"
    )
    return error(CHECK, f"{not_ready}: the agent has no session with the control plane{reason}", fix)
