"""The checks of a cluster, in the order in which things can fail: credentials, connection, members, nodes.

A step that fails ends the checks, so the cause is reported without its consequences, and a cluster that is down costs
one connection timeout at most.

A node that was silent more than once in 24 hours gets a warning, unless it was cordoned then. So does a member whose
disk is stalled, and three or more unplanned leader elections within an hour. Upgrades and
`steer cluster transfer-leader` do not count.
"""

from __future__ import annotations

import asyncio
import ssl
from collections.abc import Awaitable, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import Final

from steersman import _validity
from steersman._causes import CREDENTIAL_REVOKED, NOT_GRPC, has_cause
from steersman._contexts import Trust
from steersman.client import AsyncClient
from steersman.clock import Clock
from steersman.config import ClusterConfig
from steersman.errors import ApiError
from steersman.kubeconfig import server_of
from steersman.transport import GrpcTransport
from steersman.types import Namespace, Node
from steersman.types.storage import PersistentVolumeClaim
from steersman.v1.cluster_pb2 import BackupScheduleRequest
from steersman.version import VERSION
from steersman_cli.doctor import addons, endpoints, proxies, receivers, replication, volumes
from steersman_cli.doctor.endpoints import Endpoint
from steersman_common.annotations import allows_clear_text
from steersman_common.backups.results import live_copy_problem, schedule_problem
from steersman_common.checks import certificates, elections, health
from steersman_common.checks.certificates import Certificate
from steersman_common.checks.findings import Finding, Status, error, ok, skipped, warning
from steersman_common.cluster.relocation import FIND_MEMBERS
from steersman_common.images.proxies import proxy_for
from steersman_common.notfound import or_none
from steersman_common.pythonpolicies import how_to_repair, reported_failure, unknown_resources

STATUS_TIMEOUT_S: Final = 3.0  # longer than a leader election
LIST_TIMEOUT_S: Final = 15.0  # long enough to list thousands of nodes
RETRY_CONNECTION_S: Final = 0.5  # lets a load balancer choose another member
NEW_CA: Final = "replace the CA with `steer-control pki rotate-ca`"


async def check(
    config: ClusterConfig,
    config_file: str,
    environment: Mapping[str, str],
    clock: Clock,
    metadata: Sequence[tuple[str, str]] = (),
) -> list[Finding]:
    """Check a cluster, and return the findings.

    `config_file` is named in advice. `metadata` goes with every call, for impersonation.
    """
    try:
        known, context = _read_credentials(config)
    except ValueError as problem:
        fix = f"correct the path in {config_file}, or get the file from the cluster's administrator"
        return [error(certificates.CHECK, str(problem), fix)]
    findings = certificates.judge(known, clock.now())
    if any(finding.status == Status.ERROR for finding in findings):
        return findings

    addresses = (server_of(config), *map(str, config.members))
    rest, *members = await asyncio.gather(*(endpoints.probe(address, context, clock) for address in addresses))
    renew = (
        "the member should renew it automatically: look for the error with `journalctl -u "
        "steersman-control` on that host"
    )
    known += [Certificate(f"the certificate of {m.address}", m.validity, renew) for m in members if m.validity]
    findings = certificates.judge(known, clock.now())

    proxied = {m.address: variable for m in members if (variable := proxies.grpc_variable(_host(m), environment))}
    direct = [member for member in members if member.address not in proxied]
    usable = (*(member.address for member in direct if not member.problem), *proxied)
    unreachable = endpoints.judge_members(direct, config_file)
    if not usable:
        return findings + unreachable
    findings += [replace(finding, status=Status.WARNING) for finding in unreachable]

    captured = {_host(member): proxied[member.address] for member in members if member.address in proxied}
    transport = GrpcTransport.from_config(
        replace(config, members=usable), metadata=metadata, patience_s=RETRY_CONNECTION_S
    )
    async with AsyncClient(transport) as client:
        try:
            status = await client.cluster_status(timeout=STATUS_TIMEOUT_S)
        except ApiError as problem:
            if has_cause(problem, NOT_GRPC):
                return [*findings, error(endpoints.CHECK, problem.message, f"check the server in {config_file}")]
            if problem.reason != "Forbidden":
                return findings + (proxies.judge_grpc(captured, connected=False) or [_failed_call(problem, config)])
            status = None
        versions = f" (server {status.version}, client {VERSION})" if status else ""
        findings.append(ok(endpoints.CHECK, f"connected to {transport.member}{versions}"))
        findings += proxies.judge_grpc(captured, connected=True)
        findings += _judge_rest(rest, config_file, environment)
        if status is not None and not status.leader:
            message = f"{status.answering_member} has no leader: a majority of the members is down or unreachable"
            fix = (
                f"start the other members, which `steer cluster status` lists; {FIND_MEMBERS} on one of them; "
                "if they are lost, see `steer cluster recover`"
            )
            return [*findings, error("members", message, fix)]
        answers = await asyncio.gather(
            _attempt("members", _members(client)),
            _attempt("nodes", _nodes(client, clock)),
            _attempt("backups", _backup_schedule(client, clock)),
            _attempt("backups", _live_copies(client)),
            _attempt(volumes.CHECK, volumes.check(client)),
            _attempt(replication.CHECK, replication.check(client)),
            _attempt(addons.CHECK, addons.check(client)),
            _attempt("policies", _policies(client)),
            _attempt("elections", _elections(client, clock)),
            _attempt(receivers.CHECK, receivers.check(client)),
        )
    return findings + [finding for answer in answers for finding in answer]


def _read_credentials(config: ClusterConfig) -> tuple[list[Certificate], ssl.SSLContext]:
    """Load the certificates and the key. Raises a ValueError that names the unusable file."""
    path = config.ca
    try:
        known = []
        if config.login is None or config.login.trust is Trust.CA:
            known.append(Certificate("the CA certificate", _validity.read(path), NEW_CA, certificates.CA_NOTICE))
        if config.certificate is None or config.key is None:
            return known, endpoints.tls_context(config)
        path = config.certificate
        client = Certificate("the client certificate", _validity.read(path), _validity.how_to_renew(path))
        path = config.key
        return [*known, client], endpoints.tls_context(config)
    except ssl.SSLError:
        raise ValueError(f"{config.key} is not the unencrypted key of {config.certificate}") from None
    except (OSError, ValueError) as problem:
        raise ValueError(f"cannot use {path}: {getattr(problem, 'strerror', None) or problem}") from None


def _host(endpoint: Endpoint) -> str:
    with suppress(ValueError):
        return endpoints.split(endpoint.address)[0]
    return "localhost"  # an invalid address is reported as such, not as a proxy's fault


def _failed_call(problem: ApiError, config: ClusterConfig) -> Finding:
    revoked = has_cause(problem, CREDENTIAL_REVOKED)
    if problem.reason == "Unauthorized" and (config.certificate is None or revoked):
        message = f"the credentials are not accepted: {problem.message}"
        return error(endpoints.CHECK, message, "get a new token, or a new kubeconfig from `steer user add`")
    if "Socket closed" in problem.message or problem.reason == "Unauthorized":
        message = f"the server accepts connections, but rejects the client certificate {config.certificate}"
        return error(
            endpoints.CHECK, message, "get a certificate signed by this cluster's CA with `steer-control pki user`"
        )
    fix = "on the control hosts, run `steer doctor` and `journalctl -u steersman-control`; in a lab, `steer lab status`"
    return error(endpoints.CHECK, problem.message, fix)


def _judge_rest(rest: Endpoint, config_file: str, environment: Mapping[str, str]) -> list[Finding]:
    captured = _host(rest) != "localhost" and proxy_for(rest.address, environment) is not None
    if captured and rest.problem:
        return [skipped("clock skew", f"{rest.address} is reachable only through the HTTP proxy, if at all")]
    variable = "NO_PROXY" if environment.get("NO_PROXY") or not environment.get("no_proxy") else "no_proxy"
    return endpoints.judge_rest(rest, config_file) + (proxies.judge_kubectl(_host(rest), variable) if captured else [])


async def _attempt(check_name: str, work: Awaitable[list[Finding]]) -> list[Finding]:
    try:
        return await work
    except ApiError as problem:
        if problem.reason == "Forbidden":
            return [skipped(check_name, problem.message)]
        return [error(check_name, problem.message, "steer cluster status")]


async def _members(client: AsyncClient) -> list[Finding]:
    return health.judge_members(await client.members(timeout=LIST_TIMEOUT_S))


async def _elections(client: AsyncClient, clock: Clock) -> list[Finding]:
    selector = f"reason={elections.REASON}"
    events = await client.list("v1/Event", elections.NAMESPACE, fields=selector, timeout=LIST_TIMEOUT_S)
    return elections.judge(events.items, clock.now())


async def _backup_schedule(client: AsyncClient, clock: Clock) -> list[Finding]:
    try:
        status = await client.transport.unary(
            "Cluster", "GetBackupSchedule", BackupScheduleRequest(), timeout=LIST_TIMEOUT_S
        )
    except ApiError as refusal:
        if refusal.reason in ("NotFound", "MethodNotAllowed"):  # no schedule, or a simulated cluster
            return []
        raise
    if problem := schedule_problem(status, clock.now()):
        return [warning("backups", problem.message, problem.fix)]
    if not status.last_success:
        return [skipped("backups", "the first scheduled backup has not finished yet")]
    return [ok("backups", f"the last scheduled backup was verified at {status.last_success}")]


async def _live_copies(client: AsyncClient) -> list[Finding]:
    findings = []
    for claim in await client.list(PersistentVolumeClaim, "", timeout=LIST_TIMEOUT_S):
        if problem := live_copy_problem(claim.namespace, claim.name, claim.metadata.annotations):
            findings.append(warning("backups", problem.message, problem.fix))
    return findings


async def _policies(client: AsyncClient) -> list[Finding]:
    policies = await or_none(client.list("steersman.io/v1/PythonPolicy", timeout=LIST_TIMEOUT_S)) or ()
    kinds = await client.kinds() if policies else ()
    findings = []
    for policy in policies:
        name = policy["metadata"]["name"]
        misspelled = [str(unknown) for unknown in unknown_resources(policy, kinds) if unknown.meant]
        for problem in filter(None, (reported_failure(policy), *misspelled)):
            findings.append(warning("policies", f"PythonPolicy {name}: {problem}", how_to_repair(name)))
    return findings


async def _nodes(client: AsyncClient, clock: Clock) -> list[Finding]:
    nodes = (await client.list(Node, timeout=LIST_TIMEOUT_S)).items
    return (
        health.judge_nodes(nodes)
        + health.judge_silences(nodes, clock.now())
        + await _attempt("encryption", _encryption(client, nodes))
        + await _attempt("node hosts", _host_events(client, nodes))
    )


async def _encryption(client: AsyncClient, nodes: Sequence[Node]) -> list[Finding]:
    if not health.judge_encryption(nodes):
        return []
    system = await client.get(Namespace, "kube-system")
    return health.judge_encryption(nodes, allows_clear_text=allows_clear_text(system))


async def _host_events(client: AsyncClient, nodes: Sequence[Node]) -> list[Finding]:
    events = await client.list("v1/Event", "default", fields="involvedObject.kind=Node", timeout=LIST_TIMEOUT_S)
    return health.judge_host_events(events.items, nodes)
