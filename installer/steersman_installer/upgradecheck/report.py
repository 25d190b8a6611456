"""Runs the checks, and decides whether an upgrade may begin.

Only the first host of an upgrade can be stopped, because a half-upgraded cluster is worse than either release. Each
host is upgraded by a process of its own, often started by the old release, so the decision is recorded in the cluster.

Without `--ssh`, the hosts that a check cannot reach do not make it incomplete, and only control hosts run the checks.
"""

from __future__ import annotations

import asyncio
import datetime as dt
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import suppress
from typing import Final

import msgspec

from steersman.client import AsyncClient
from steersman.clock import parse_time, rfc3339
from steersman.errors import ApiError
from steersman.types import KubeObject
from steersman.version import VERSION
from steersman_common.checks.findings import Status
from steersman_common.cluster import versions
from steersman_common.cluster.versions import PREVIOUS_RELEASE, Build
from steersman_installer.host import DEFAULT_TIMEOUT_S
from steersman_installer.upgradecheck import access, hosts, settings, state
from steersman_installer.upgradecheck.table import CHECKS, KINDS

STARTED: Final = "steersman.io/upgrade-started"  # an annotation of kube-system: "VERSION TIME"
STARTED_VALID_FOR: Final = dt.timedelta(days=1)  # after that, only mixed versions show that an upgrade is in progress
OBJECTS_SHOWN: Final = 20
VERSION_CHECK: Final = "version"  # nothing overrides its error
ALL_CHECKS: Final = "all"  # stands for the checks when the cluster cannot be read. Ignoring it accepts only that


class Finding(msgspec.Struct, frozen=True):
    """A change that applies to the cluster."""

    check: str
    status: Status
    message: str
    objects: list[str]
    fix: str


class Report(msgspec.Struct, rename="camel"):
    """The findings, and the names of the incomplete checks by the reason why they are incomplete.

    `undecided` names the incomplete checks that stop an upgrade like an error, because they may have missed one.
    """

    findings: list[Finding] = []
    not_checked: dict[str, list[str]] = {}
    in_progress: bool = False
    undecided: list[str] = []

    @property
    def errors(self) -> list[str]:
        return [finding.check for finding in self.findings if finding.status == Status.ERROR]

    @property
    def stops_upgrade(self) -> bool:
        return VERSION_CHECK in self.errors or (bool(self.errors or self.undecided) and not self.in_progress)

    def lines(self, limit: int = OBJECTS_SHOWN) -> Iterator[str]:
        for finding in sorted(self.findings, key=lambda finding: finding.status != Status.ERROR):
            yield f"{finding.status}: {finding.check}: {finding.message}."
            yield from (f"    {name}" for name in finding.objects[:limit])
            if len(finding.objects) > limit:
                yield f"    and {len(finding.objects) - limit} more, which `--dry-run -o json` lists"
            yield f"  Fix: {finding.fix}"
        for reason, names in self.not_checked.items():
            yield f"not checked: {', '.join(names)}: {reason}"


def predates_release(build: Build) -> bool:
    """Whether a build may lack changes of this release. A development build of it may have any part of them."""
    return build < Build(versions.parse(VERSION))


def _outdated(cluster: state.Cluster) -> Iterator[state.Affected]:
    if versions.is_too_old(Build.parse(cluster.member_version)):
        yield state.Affected(f"the control plane runs {cluster.member_version}", breaks=True)
    for node in cluster.nodes:
        version = versions.own_part(node.status.node_info.kubelet_version)
        if version and versions.is_too_old(Build.parse(version)):
            effect = "" if node.ready else ". It is not Ready, and will be refused if it returns"
            yield state.Affected(f"{state.label('node', node)} runs {version}{effect}", breaks=node.ready)


def _finding(name: str, change: str, fix: str, affected: set[state.Affected], *, is_ignored: bool) -> Finding:
    is_error = not is_ignored and any(item.breaks for item in affected)
    objects = [item.description for item in sorted(affected, key=lambda item: (not item.breaks, item))]
    return Finding(name, Status.ERROR if is_error else Status.WARNING, change, objects, fix)


def judge(cluster: state.Cluster, ignored: Collection[str] = ()) -> Report:
    """Run the checks, unless the cluster has this release already. The errors of `ignored` checks become warnings."""
    report = Report()
    if outdated := set(_outdated(cluster)):
        change = f"Version {VERSION} cannot run beside a version before {PREVIOUS_RELEASE}"
        fix = versions.UPGRADE_THROUGH_PREVIOUS
        report.findings.append(_finding(VERSION_CHECK, change, fix, outdated, is_ignored=False))
        if report.errors:
            return report  # the other checks know only the previous release
    if max(cluster.versions) > Build.parse(VERSION):
        report.not_checked["the cluster is newer than this steer: use the steer of the new release"] = [VERSION_CHECK]
    for check in CHECKS if predates_release(min(cluster.versions)) else ():
        cluster.gaps.clear()
        affected: set[state.Affected] = set()
        try:
            affected.update(check.find(cluster))
        except Exception as error:
            cluster.gaps.add(f"the check failed with {error!r}")
        for reason in sorted(cluster.gaps):
            report.not_checked.setdefault(reason, []).append(check.name)
        is_ignored = check.name in ignored
        # Without --ssh, each control host examines only itself.
        if cluster.gaps - {state.NOT_EXAMINED} and not is_ignored:
            report.undecided.append(check.name)
        if affected:
            report.findings.append(_finding(check.name, check.change, check.fix, affected, is_ignored=is_ignored))
    return report


def _is_in_progress(cluster: state.Cluster, now: dt.datetime) -> bool:
    if len(cluster.versions) > 1 and Build.parse(VERSION) in cluster.versions:
        return True
    annotations = {item.name: item.metadata.annotations for item in cluster.views("namespaces", KubeObject)}
    version, _, time = annotations.get("kube-system", {}).get(STARTED, "").partition(" ")
    with suppress(ValueError):
        return version == VERSION and now - parse_time(time) < STARTED_VALID_FOR
    return False


async def examine(
    client: AsyncClient,
    now: dt.datetime,
    *,
    facts: Mapping[str, hosts.HostFacts],
    ssh: Sequence[str] = (),
    ignored: Collection[str] = (),
    start: bool = False,
    timeout_s: float = DEFAULT_TIMEOUT_S,
) -> Report:
    """Check a cluster. With `start`, record that the upgrade begins, unless the report stops it."""
    try:
        cluster = await state.read(client, KINDS)
    except ApiError as error:
        undecided = [] if ALL_CHECKS in ignored else [ALL_CHECKS]
        return Report(not_checked={f"cannot read the cluster: {error}": [ALL_CHECKS]}, undecided=undecided)
    addresses = cluster.members | {node.name: node.internal_ip for node in cluster.nodes}
    cluster.hosts = await asyncio.to_thread(hosts.read_over_ssh, addresses, ssh, timeout_s) if ssh else dict(facts)
    cluster.enforcing_namespaces = await access.enforcing_namespaces(client, cluster)
    report = judge(cluster, ignored)
    report.in_progress = _is_in_progress(cluster, now)
    if start and not report.stops_upgrade:
        try:
            annotations = {STARTED: f"{VERSION} {rfc3339(now)}"}
            if (stored := settings.stored(cluster)) is not None:
                annotations |= settings.unadopted(stored)  # Serves 0.9.0: after `--ignore-check defaults`
            await client.patch("namespaces", "kube-system", {"metadata": {"annotations": annotations}})
        except ApiError as error:
            report.not_checked[f"cannot record the upgrade's start, so each host decides again: {error}"] = ["start"]
    return report


async def forget_start(client: AsyncClient, report: Report) -> None:
    """End the upgrade in progress before a rollback, so that the checks can stop the next one."""
    try:
        await client.patch("namespaces", "kube-system", {"metadata": {"annotations": {STARTED: None}}})
    except ApiError as error:
        reason = (
            f"cannot record the upgrade's end ({error}). For a day, errors of the checks would not stop another "
            f"upgrade. After the rollback, run `steer annotate namespace kube-system {STARTED}-`"
        )
        report.not_checked[reason] = ["start"]
