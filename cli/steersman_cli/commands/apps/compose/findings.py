"""Reports the keys that work differently than with Docker, and refuses those that are unsafe to ignore."""

from __future__ import annotations

from collections.abc import Collection, Iterable

import click

from steersman_cli.commands.apps.compose import dockersocket
from steersman_cli.compose.conversion._pods import SYSCTL_NOT_ALLOWED
from steersman_cli.compose.conversion.notes import Finding
from steersman_cli.compose.loading.project import Project
from steersman_cli.framework.output import print_warnings
from steersman_common.text.shell import shell_command
from steersman_common.text.terminal import printable


def concerning(project: Project, findings: Iterable[Finding], services: Collection[str]) -> list[Finding]:
    """Return the findings about these services, and about the networks, volumes and files that they use."""
    if not services:
        return []
    used = {("services", name) for name in services}
    for name in project.with_dependencies(services):
        service = project.services[name]
        # `volumes_from` mounts the volumes of a dependency.
        used |= {("volumes", mount.get("source")) for mount in service.get("volumes") or ()}
        if name in services:
            used |= {("networks", network) for network in service.get("networks") or ()}
            used |= {
                (section, file["source"]) for section in ("configs", "secrets") for file in service.get(section) or ()
            }
    return [finding for finding in findings if len(finding.path) < 2 or finding.path[:2] in used]


def warn(project: Project, findings: Collection[Finding]) -> None:
    print_warnings([*_lines(project, findings), *_remedies(findings)])


def enforce(project: Project, findings: Collection[Finding], *, allowed: bool) -> None:
    """Print the findings. Raises click.ClickException for unsafe ones, unless `allowed`."""
    unsafe = [finding for finding in findings if finding.unsafe]
    if unsafe and not allowed:
        lines = "".join(f"\n  {printable(line)}" for line in _lines(project, unsafe))
        remedies = (*_remedies(unsafe), *dockersocket.remedy(project, unsafe))
        lines += "".join(f"\n{printable(remedy)}" for remedy in remedies)
        raise click.ClickException(
            f"no service was changed, because ignoring these keys can expose or lose something, or keep a service from "
            f"working:{lines}\n"
            "Change the file, or add --allow-unsupported to continue anyway"
        )
    warn(project, findings)


def _remedies(findings: Iterable[Finding]) -> list[str]:
    """Say once how to allow all the sysctls, because a second command would replace the list of the first."""
    names = sorted({finding.path[-1] for finding in findings if finding.reason == SYSCTL_NOT_ALLOWED})
    if not names:
        return []
    lab = shell_command("steer lab up --node-flag=--allowed-unsafe-sysctls={}", ",".join(names))
    machines = shell_command("steer cluster init --node-flag=--allowed-unsafe-sysctls={}", ",".join(names))
    remedy = (
        f"To allow the sysctls in a lab, run `steer lab stop` and `{lab}`. On machines, run `{machines}` on each "
        "node, or repeat its `join` with that flag. Also repeat the sysctls and node flags that you gave before"
    )
    return [remedy]


def _lines(project: Project, findings: Iterable[Finding]) -> list[str]:
    """Describe the findings in the order of their files' lines."""
    located = [(project.line(*finding.path), finding) for finding in findings]
    return [
        _line(project, location, finding) for location, finding in sorted(located, key=lambda pair: _position(pair[0]))
    ]


def _position(location: str) -> tuple[str, int]:
    file, _, number = location.rpartition(":")
    return file, int(number or 0)


def _line(project: Project, location: str, finding: Finding) -> str:
    verdict = " has no effect" if finding.ignored else ""
    return f"{location + ': ' if location else ''}{'.'.join(project.written_path(finding.path))}{verdict}: {finding.reason}"
