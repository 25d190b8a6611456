"""`doctor`: checks this machine and the current cluster, and says how to fix each problem.

The checks of the machine come with the servers, through an entry point. A client-only installation has none.
"""

from __future__ import annotations

import asyncio
import os
import sys
from collections import Counter
from collections.abc import Mapping, Sequence
from importlib.metadata import entry_points
from typing import Final, Protocol

import click

from steersman import config as configuration
from steersman._kubectlchoice import kubeconfig_hint
from steersman.clock import SystemClock
from steersman_cli.doctor import cluster, registries
from steersman_cli.framework.output import DATA_FORMATS, format_option, print_data, print_line
from steersman_cli.framework.session import Session
from steersman_cli.machine import sudo
from steersman_common.checks.findings import Finding, Status, error, skipped
from steersman_common.images import reference
from steersman_common.text.terminal import printable

DEFAULT_IMAGE: Final = "docker.io/library/busybox:latest"
COLOURS: Final = {Status.OK: "green", Status.SKIPPED: None, Status.WARNING: "yellow", Status.ERROR: "red"}


class Machine(Protocol):
    """The module behind the entry point."""

    def check_machine(self, config: configuration.ClusterConfig | None) -> list[Finding]: ...

    def check_lab(self, config: configuration.ClusterConfig) -> Finding | None:
        """Why the cluster is not running, if it is a stopped lab on this machine."""


@click.command()
@click.option("--only", type=click.Choice(["machine", "cluster"]), help="Check only this machine, or only the cluster.")
@click.option("--registry", is_flag=True, help="Also check access to Docker Hub. This contacts outside hosts.")
@click.option(
    "--image", "images", multiple=True, help="Also check access to this image in its registry. Can be repeated."
)
@click.option("--strict", is_flag=True, help="Exit with code 1 on warnings too.")
@format_option
@click.pass_obj
def doctor(
    session: Session, only: str | None, registry: bool, images: tuple[str, ...], strict: bool, output: str
) -> int:
    """Check this machine and the current cluster, and print the fix for each problem.

    Nothing is changed, and no host outside the cluster is contacted unless you pass --registry or --image. Without
    root, a few checks are skipped, and the command that includes them is printed. The exit code is 1 if a check found
    an error, and 0 otherwise.

    \b
    Examples:
      steer doctor
      steer doctor --only cluster -o json
      steer doctor --image ghcr.io/acme/web:v1
    """
    references = [reference.parse(image) for image in (*([DEFAULT_IMAGE] if registry else []), *images)]
    machine = _machine()
    config, config_problem = _load(session, required=only == "cluster" or machine is None)
    sections: dict[str, list[Finding]] = {}
    if only != "cluster":
        reason = "this needs the full installation" if sys.platform == "linux" else "labs and nodes run on Linux only"
        sections["machine"] = (
            machine.check_machine(config) if machine else [skipped("machine", f"not checked: {reason}")]
        )
    if only != "machine":
        sections["cluster"] = config_problem if config is None else _check_cluster(session, config, machine)
        sections["cluster"] = _without_repeats(sections["cluster"], sections.get("machine", []))
    if references:
        sections["registry"] = list(map(registries.check, references))
    counts = Counter(finding.status for findings in sections.values() for finding in findings)
    if output in DATA_FORMATS:
        print_data(output, _document(sections, counts, config))
    else:
        _print(sections, counts, config)
        if (
            machine
            and not sudo.is_root()
            and any(item.status is Status.SKIPPED for item in sections.get("machine", ()))
        ):
            print_line(f"To include the checks that need root, run: {sudo.command_line('doctor', '--only', 'machine')}")
    return int(bool(counts[Status.ERROR] or (strict and counts[Status.WARNING])))


def _machine() -> Machine | None:
    points = entry_points(group="steersman.doctor", name="machine") if sys.platform == "linux" else ()
    return next((point.load() for point in points), None)


def _load(session: Session, *, required: bool) -> tuple[configuration.ClusterConfig | None, list[Finding]]:
    """Load the current cluster's configuration, or return a finding that explains its absence.

    Having no cluster is an error only if a cluster is `required` or named on the command line.
    """
    path = session.config or configuration.default_path()
    try:
        if not (required or session.cluster or session.config or configuration.read(path).get("current")):
            advice = "check an installed cluster from a control host, or start one with `steer lab up`"
            return None, [skipped("config", f"no cluster is configured in {path}; {advice}{kubeconfig_hint()}")]
        return configuration.load(session.config, session.cluster), []
    except configuration.ConfigError as problem:
        return None, [error("config", str(problem), f"correct {path}, or specify another file with --config")]


def _check_cluster(session: Session, config: configuration.ClusterConfig, machine: Machine | None) -> list[Finding]:
    if machine and (not_running := machine.check_lab(config)):
        return [not_running]
    path = str(session.config or configuration.default_path())
    return asyncio.run(cluster.check(config, path, os.environ, SystemClock(), session.acting))


def _without_repeats(findings: Sequence[Finding], machine_findings: Sequence[Finding]) -> list[Finding]:
    """Drop the cluster findings that repeat a problem of this machine, as reported by the nodes that run on it."""
    own = {finding.message for finding in machine_findings if finding.is_problem}
    return [finding for finding in findings if finding.on_host is None or finding.on_host.message not in own]


def _document(
    sections: Mapping[str, list[Finding]], counts: Counter[Status], config: configuration.ClusterConfig | None
) -> dict[str, object]:
    return {
        "cluster": config.name if config else None,
        "errors": counts[Status.ERROR],
        "warnings": counts[Status.WARNING],
        "findings": [
            {
                "scope": scope,
                "check": finding.check,
                "status": finding.status,
                "message": finding.message,
                "fix": finding.fix or None,
            }
            for scope, findings in sections.items()
            for finding in findings
        ],
    }


def _print(
    sections: Mapping[str, list[Finding]], counts: Counter[Status], config: configuration.ClusterConfig | None
) -> None:
    """Print the findings. Lines are not wrapped, so that commands can be copied."""
    titles = {
        "registry": "Registries",
        "machine": "This machine",
        "cluster": f"Cluster {config.name}" if config else "Cluster",
    }
    width = max(len(finding.check) for findings in sections.values() for finding in findings)
    for scope, findings in sections.items():
        click.secho(titles[scope], bold=True)
        for finding in findings:
            status = click.style(f"{finding.status:7}", fg=COLOURS[finding.status])
            click.echo(f"  {status}  {finding.check:{width}}  {printable(finding.message)}")
            if finding.fix:
                print_line(f"  {'':7}  {'':{width}}  fix: {finding.fix}")
        click.echo()
    totals = [f"{counts[status]} {status}{'s' * (counts[status] != 1)}" for status in (Status.ERROR, Status.WARNING)]
    click.echo(", ".join([*totals, f"{counts[Status.SKIPPED]} skipped"] if counts[Status.SKIPPED] else totals))
