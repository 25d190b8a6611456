"""The checks of `steer cluster upgrade`: which credentials they use, what they print, and when they stop the command."""

from __future__ import annotations

import asyncio
import os
import sys
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Final

import click
import msgspec

from steersman.client import AsyncClient
from steersman.clock import SystemClock
from steersman.version import VERSION
from steersman_cli.framework.output import DATA_FORMATS, print_data
from steersman_common.cluster import versions
from steersman_common.text.terminal import printable
from steersman_installer import member, units, upgradeorder
from steersman_installer.host import DEFAULT_TIMEOUT_S, Host, Layout
from steersman_installer.upgradecheck import downgrade, hosts
from steersman_installer.upgradecheck.report import ALL_CHECKS, VERSION_CHECK, Report, examine, forget_start
from steersman_installer.upgradecheck.table import NAMES

PLAYBOOK_OVERRIDE: Final = "-e ignore_checks"


class Change(msgspec.Struct, frozen=True):
    """The version of a playbook's archive, and each host's version ("" for a new host) and facts by its name."""

    target: str
    installed: dict[str, str]
    facts: dict[str, str]


@dataclass(frozen=True, slots=True)
class Checks:
    """How to reach a cluster and its hosts, and which checks may not stop the upgrade."""

    connect: Callable[[], AsyncClient]
    ignored: Sequence[str]
    ssh: Sequence[str]
    facts: Mapping[str, hosts.HostFacts] = field(default_factory=dict)
    timeout_s: float = DEFAULT_TIMEOUT_S

    def __post_init__(self) -> None:
        names = NAMES.union(downgrade.CHECKS, [ALL_CHECKS])
        if unknown := set(self.ignored) - names:
            message = f"{min(unknown)!r} is not one of {', '.join(sorted(names))}"
            raise click.BadParameter(message, param_hint="--ignore-check")

    def on_control_host(self) -> Checks | None:
        """Return checks that use this host's facts and member certificate, or None unless root runs them on a member."""
        if sys.platform != "linux" or os.geteuid() != 0 or not (flags := units.installed_flags(Layout(), units.MEMBER)):
            return None
        host = Host(units.installed_layout(Layout()), timeout_s=self.timeout_s)
        addresses = member.leader_first(host, flags)
        facts = {flags.get("--name"): hosts.read(timeout_s=self.timeout_s)}
        return replace(self, connect=lambda: member.connect_async(host, addresses), facts=facts)

    def _run(self, *, start: bool) -> Report:
        async def run() -> Report:
            async with self.connect() as client:
                now = SystemClock().now()
                return await examine(
                    client,
                    now,
                    facts=self.facts,
                    ssh=self.ssh,
                    ignored=self.ignored,
                    start=start,
                    timeout_s=self.timeout_s,
                )

        click.echo(f"Checking the cluster for an upgrade to version {VERSION}", err=True)
        return asyncio.run(run())

    def show(self, output: str) -> None:
        """Print the report. Raises ClickException if it has errors or is incomplete."""
        report = self._run(start=False)
        if output in DATA_FORMATS:
            print_data(output, msgspec.to_builtins(report))
        else:
            click.echo(
                "\n".join(map(printable, report.lines())) or "The checks found nothing that the upgrade affects."
            )
        if report.errors:
            raise click.ClickException(f"the upgrade would break applications: {', '.join(report.errors)}")
        if report.not_checked:
            raise click.ClickException("no error was found, but some checks are incomplete")

    def before_upgrade(self, override: str, *, start: bool = True) -> list[str]:
        """Print the report and return its lines. Raises ClickException if the upgrade must not begin."""
        report = self._run(start=start)
        lines = list(map(printable, report.lines()))
        if report.errors and not report.stops_upgrade:
            lines.append("The upgrade continues despite these errors, because it has already begun.")
        for line in lines:
            click.echo(line, err=True)
        if VERSION_CHECK in report.errors:
            raise click.ClickException(f"nothing was upgraded: first upgrade to version {versions.PREVIOUS_RELEASE}")
        if report.stops_upgrade:
            reason = "applications would break" if report.errors else "it is unknown whether applications would break"
            names = ",".join(dict.fromkeys((*report.errors, *report.undecided)))
            raise click.ClickException(
                f"nothing was upgraded, because {reason}. Fix the causes above, or accept them with `{override}={names}`"
            )
        return lines

    def before_host(self, host: Host) -> None:
        if checks := self.on_control_host():
            steer = Path(sys.prefix, "bin", "steer")  # the host's current release may not know the flag
            if lines := checks.before_upgrade(f"{steer} cluster upgrade --ignore-check"):
                host.warnings.append("\n".join(lines))
        else:
            host.progress("the upgrade checks do not run on a node: they run on the control hosts")

    def before_rollback(
        self, current: str, target: str, override: str = "--ignore-check", *, start: bool = True
    ) -> list[str]:
        """Print and return what is lost between two versions. Raises ClickException if the rollback must not begin."""

        async def run() -> Report:
            async with self.connect() as client:
                report = await downgrade.examine(client, names, self.ignored)
                if start and not report.errors:
                    await forget_start(client, report)
                return report

        if versions.Build.parse(target) >= versions.Build.parse(current):
            return []
        names = downgrade.lost_features(current, target)
        try:
            report = asyncio.run(run())
        except Exception as error:  # a faulty release must not prevent its own rollback
            report = Report(not_checked={f"the checks failed with {error!r}": names})
        lines = list(map(printable, report.lines(limit=sys.maxsize)))
        for line in lines:
            click.echo(line, err=True)
        if report.errors:
            raise click.ClickException(
                f"nothing was changed, because version {target} lacks features that the cluster uses. Fix the errors, "
                f"or accept them with `{override}={','.join(report.errors)}`"
            )
        return lines

    def before_host_rollback(self, host: Host, current: str, target: str) -> None:
        if checks := self.on_control_host():
            if lines := checks.before_rollback(current, target):
                host.warnings.append("\n".join(lines))
        elif names := downgrade.lost_features(current, target):
            host.progress(f"version {target} lacks {', '.join(names)}: only a control host checks what that affects")

    def before_playbook(self, *, start: bool) -> None:
        """Check a change of version for Ansible, which passes a `Change` as JSON on standard input.

        Raises ClickException or InstallError if no host may be changed.
        """
        change = msgspec.json.decode(sys.stdin.read(), type=Change)
        installed = {name: version for name, version in change.installed.items() if version}
        upgradeorder.require_supported(installed, change.target)
        newest = max(installed.values(), key=versions.Build.parse)
        if versions.Build.parse(change.target) < versions.Build.parse(newest):
            self.before_rollback(newest, change.target, PLAYBOOK_OVERRIDE, start=start)
            return
        if change.target != VERSION:
            raise click.ClickException(
                f"nothing was changed, because the archive has version {change.target}, and this checkout has the checks "
                f"of {VERSION}: run `scripts/setup` and `scripts/build-release` in one checkout, and use its playbooks"
            )
        # Once the upgrade has begun, the playbook must be able to repair a control plane that is down.
        ignored = [*self.ignored, ALL_CHECKS] if newest == change.target else self.ignored
        facts = {name: hosts.HostFacts(output) for name, output in change.facts.items()}
        replace(self, facts=facts, ignored=ignored).before_upgrade(PLAYBOOK_OVERRIDE, start=start)
