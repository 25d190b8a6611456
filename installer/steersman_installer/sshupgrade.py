"""Upgrades or rolls back all hosts of a cluster over SSH, one at a time."""

from __future__ import annotations

import json
import shlex
import subprocess
import tempfile
from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Any, Final

import click

from steersman import Client
from steersman.errors import ApiError
from steersman.types import Lease, Node
from steersman_cli.machine import sshcommand
from steersman_common.cluster import versions
from steersman_common.cluster.voters import unhealthy_voters
from steersman_common.network.ipfamilies import host_of
from steersman_common.text.terminal import printable
from steersman_installer import packing, upgradeorder
from steersman_installer.host import InstallError
from steersman_installer.hostfacts import PYTHONS
from steersman_installer.packing import Release
from steersman_installer.units import AGENT, MEMBER
from steersman_installer.upgrade import LEASE, LEASE_NAMESPACE
from steersman_node.checks.python import HOST_LINKS

AS_ROOT: Final = 'sudo=; [ "$(id -u)" = 0 ] || sudo="sudo -n"; $sudo'
# Shell code that sets $current to the release's directory, which an Ansible inventory may have moved.
FIND_CURRENT: Final = (
    f"current=$(cd /etc/systemd/system; cat {MEMBER}.service {AGENT}.service 2>/dev/null | "
    r"sed -n 's,^ExecStart=\(.*\)/bin/steer-.*,\1,p' | head -n 1)"
)
# Prints the path of the host's default Python if the release's own was removed.
NEW_PYTHON: Final = (
    f'{FIND_CURRENT}; cd "$current/{HOST_LINKS}" 2>/dev/null || exit 0; '
    "[ -e python3 ] && [ -e stdlib ] || readlink -f /usr/bin/python3"
)


def hosts_in_order(client: Client, *, rollback: bool) -> dict[str, str]:
    """Every host's address by name. Members go first, so that no agent is newer than the control plane.

    Raises:
        InstallError: a host is unhealthy before an upgrade.
    """
    members, nodes = client.members(), list(client.list(Node))
    unhealthy = [*unhealthy_voters(members), *(node.name for node in nodes if not node.ready)]
    if unhealthy and not rollback:
        raise InstallError(
            f"nothing was changed, because these hosts are unhealthy: {', '.join(dict.fromkeys(unhealthy))}"
        )
    ordered = sorted(members.members, key=lambda other: other.name == members.leader)
    with suppress(ApiError):  # an interrupted member still holds the Lease, so it must go before the others
        holder = client.get(Lease, LEASE, LEASE_NAMESPACE).spec.holder_identity
        ordered.sort(key=lambda other: other.name != holder, reverse=rollback)
    hosts = {other.name: host_of(other.grpc_address) for other in ordered}
    hosts |= {node.name: node.internal_ip for node in nodes}
    return dict(reversed(hosts.items())) if rollback else hosts


def not_upgraded(links: dict[str, list[str]]) -> set[str]:
    """Return the hosts that already run another host's rollback target.

    `links` has each host's current and previous release.

    Raises:
        InstallError: the hosts would swap releases.
    """
    targets = {previous for _, previous in links.values()}
    behind = {name for name, (current, previous) in links.items() if current != previous and current in targets}
    if behind == set(links):
        raise InstallError(
            "nothing was changed, because the hosts disagree about which release is the previous one: pass the "
            "archive of the release to go back to"
        )
    return behind


def _run_script(login: Sequence[str], name: str, script: str, stdin: Path | None, *, shows_steps: bool) -> str:
    """Return the output of a script on a host. Raises CalledProcessError.

    Its standard error is printed as it arrives with `shows_steps`, and otherwise after a failure.
    """
    command = [*login, shlex.join(["sh", "-ec", sshcommand.marked(script)])]
    held: list[str] = []
    show = partial(click.echo, err=True)
    report = show if shows_steps else held.append
    with (stdin or Path("/dev/null")).open("rb") as source, tempfile.TemporaryFile() as output:
        with subprocess.Popen(command, stdin=source, stdout=output, stderr=subprocess.PIPE) as ssh:
            try:
                for line in ssh.stderr or ():
                    report(f"{name}: {printable(line.decode(errors='replace').rstrip())}")
                ssh.wait()
            finally:
                ssh.kill()  # after an interrupt, it would go on to send the archive
        if ssh.returncode != 0:
            for message in held:
                show(message)
            raise subprocess.CalledProcessError(ssh.returncode, command)
        output.seek(0)
        return sshcommand.own_output(output.read().decode(errors="replace"))


def over_ssh(
    hosts: dict[str, str],
    ssh: Sequence[str],
    archive: Path | None,
    timeout_s: float,
    progress: Callable[[str], None],
    check: Callable[[str, str], object],
    ignored: Sequence[str],
) -> list[dict[str, Any]]:
    """Upgrade each host to the archive, or roll it back without one. Raises InstallError at the first failure.

    Before any host is changed, `check` is called with the current and the target version.
    """

    def on(name: str, script: str, stdin: Path | None = None, *, shows_steps: bool = False) -> str:
        try:
            return _run_script(
                sshcommand.for_host(ssh, name, hosts[name]), name, script, stdin, shows_steps=shows_steps
            )
        except subprocess.CalledProcessError as error:
            finished = ", ".join(result["name"] for result in results) or "none"
            raise InstallError(
                f"{name} failed with exit status {error.returncode}: see its messages above. The remaining hosts were "
                f"not changed. Finished hosts: {finished}"
            ) from None

    def platform_of(name: str) -> packing.Platform:
        python = on(name, NEW_PYTHON).strip().rpartition("/python")[2]
        return installed[name].platform._replace(python=python) if python in PYTHONS else installed[name].platform

    results: list[dict[str, Any]] = []
    installed = {name: Release.parse(on(name, f'{FIND_CURRENT}; {AS_ROOT} cat "$current/VERSION"')) for name in hosts}
    archives = {name: packing.archive_for(archive, platform_of(name)) for name in hosts} if archive else {}
    upgrade = f"cluster upgrade --timeout {timeout_s:g}s -o json"
    read_links = (
        f'{FIND_CURRENT}; for link in current previous; do basename "$(readlink -m "${{current%/*}}/$link")"; done'
    )
    skipped = set() if archive else not_upgraded({name: on(name, read_links).split() for name in hosts})
    if archive:
        targets = dict.fromkeys(hosts, Release.of_archive(archive))
    else:
        read = f'{FIND_CURRENT}; {AS_ROOT} cat "${{current%/*}}/previous/VERSION" || $sudo cat "$current/VERSION"'
        targets = {name: Release.parse(on(name, read)) for name in hosts if name not in skipped}
    for target in targets.values():
        upgradeorder.require_supported({name: each.version for name, each in installed.items()}, target.version)
    for change in sorted({(installed[name].version, target.version) for name, target in targets.items()}):
        check(*change)
    for name in hosts:
        if name in skipped:
            version, _, current = installed[name]
            progress(f"{name} was not upgraded, so it is not rolled back")
            unchanged = {"name": name, "version": version, "release": current, "previousRelease": current}
            results.append(unchanged | {"changed": False, "warnings": []})
            continue
        progress(f"{'upgrading' if archive else 'rolling back'} {name}")
        steer = f'{FIND_CURRENT}; {AS_ROOT} "$current/bin/steer"'
        # Only a rollback needs these. An upgrade's start is recorded, and the host may not know the newer checks.
        goes_back = versions.Build.parse(targets[name].version) < versions.Build.parse(installed[name].version)
        flags = shlex.join(f"--ignore-check={check}" for check in ignored) if goes_back else ""
        script = f"{steer} {upgrade} {flags} {'-' if archive else '--rollback'}"
        results.append(json.loads(on(name, script, archives.get(name), shows_steps=True)))
    return results
