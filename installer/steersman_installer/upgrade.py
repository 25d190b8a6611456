"""Switches hosts to another release, one at a time, and switches back if a host does not recover.

The new release's installer rewrites the systemd units, and keeps their flags. A rollback restores the earlier units
instead. It restores them before it switches the release, so that a reboot in between never starts an older server with
newer flags.

A journal keeps the host's earlier state until the switch has succeeded or has been reverted. After a rollback, the
links `current` and `previous` name the same release. Repeating the rollback therefore changes nothing, even though the
older release's installer runs it.
"""

from __future__ import annotations

import json
import shlex
import subprocess
import tempfile
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from functools import partial
from pathlib import Path
from typing import Any, Final

import click
import msgspec

from steersman import Client
from steersman.clock import SystemClock, parse_time, rfc3339
from steersman.errors import ApiError
from steersman.types import Lease, Node
from steersman_cli.machine import sshcommand
from steersman_common import strictpath
from steersman_common.cluster import versions
from steersman_common.cluster.voters import unhealthy_voters
from steersman_common.network.ipfamilies import canonical, host_of
from steersman_common.text.terminal import printable
from steersman_installer import agent, firewall, member, packing, release, services, system, units, upgradeorder
from steersman_installer import rollback as saved
from steersman_installer.flags import Flags
from steersman_installer.host import Host, InstallError
from steersman_installer.hostfacts import PYTHONS
from steersman_installer.packing import Release
from steersman_installer.units import AGENT, MEMBER, PODS
from steersman_node.checks.python import HOST_LINKS

LEASE, LEASE_NAMESPACE = "steersman-upgrade", "kube-system"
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


class Journal(msgspec.Struct, frozen=True):
    """An unfinished switch from `origin` to `target`. `previous` was the rollback target before the switch."""

    origin: str
    target: str
    is_rollback: bool
    previous: str


def installed_servers(host: Host) -> dict[str, Flags]:
    """The flags of this host's servers, by unit. Raises InstallError if there are none."""
    servers = {unit: flags for unit in (MEMBER, AGENT) if (flags := units.installed_flags(host.layout, unit))}
    if not servers or release.in_use(host) is None:
        raise InstallError("Steersman is not installed on this host: see `steer cluster init` and `steer cluster join`")
    return servers


def _unfinished(host: Host) -> Journal | None:
    """The journal, unless a release that it needs has since been deleted."""
    layout = host.layout
    if not strictpath.exists(layout.upgrade_journal):
        return None
    journal = msgspec.json.decode(layout.upgrade_journal.read_bytes(), type=Journal)
    names = (journal.origin, journal.target)
    return journal if all(strictpath.exists(layout.releases / name / packing.VERSION_FILE) for name in names) else None


def require_supported(host: Host, target: str) -> None:
    """Raise InstallError if a version is too old: the `target`, or one that this host's servers may still run."""
    directories = [host.layout.current]
    if journal := _unfinished(host):
        directories.append(host.layout.releases / journal.origin)
    for directory in directories:
        upgradeorder.require_supported({"this host": Release.read(directory).version}, target)


def previous_release(host: Host) -> Path:
    if journal := _unfinished(host):
        return host.layout.releases / (journal.target if journal.is_rollback else journal.origin)
    if not strictpath.exists(host.layout.previous):
        raise InstallError("this host has no previous release: pass the archive of the release to go back to")
    return host.layout.releases / host.layout.previous.resolve().name


def _plan(host: Host, servers: dict[str, Flags], target: str, *, rollback: bool) -> Journal:
    """Continue an interrupted switch, or save the configuration for a new one.

    The release of an interrupted switch becomes the origin of another upgrade only if it works.
    """
    layout, journal = host.layout, _unfinished(host)
    if journal and journal.is_rollback == rollback and (journal.target == target or not _works(host, servers)):
        return msgspec.structs.replace(journal, target=target)
    if layout.current.resolve().name != target:
        saved.save(host, layout.current.resolve())
    previous = layout.previous.resolve().name if strictpath.exists(layout.previous) else ""
    return Journal(layout.current.resolve().name, target, rollback, previous)


def _works(host: Host, servers: dict[str, Flags]) -> bool:
    problems = {MEMBER: member.readiness_problem, AGENT: agent.readiness_problem}
    with suppress(ApiError):
        return not any(host.needs_restart(unit) or problems[unit](host, flags) for unit, flags in servers.items())
    return False


def switch(host: Host, directory: Path, timeout_s: float, *, rollback: bool = False) -> dict[str, Any]:
    """Run this host's servers from another release. Raises InstallError, after going back to the old release."""
    layout, servers = host.layout, installed_servers(host)
    if not rollback:
        upgradeorder.check(host, directory)
    journal = _plan(host, servers, directory.name, rollback=rollback)
    origin = layout.releases / journal.origin
    before, after = Release.read(origin), Release.read(directory)
    restores = rollback and origin != directory
    target_flags = saved.flags_for(directory, servers) if restores else servers
    for unit, flags in target_flags.items():
        release.check_flags(directory, unit, flags)
    if restores:
        saved.report_changes(host, origin, target_flags)
    with _only_control_host(host, servers.get(MEMBER), timeout_s):
        if origin != directory:
            host.write(layout.upgrade_journal, msgspec.json.encode(journal), mode=0o600)
        try:
            if restores:
                saved.restore(host, directory, target_flags)
            if origin == directory and not rollback:
                _restore_links(host, journal)
            else:
                release.activate(host, directory, previous=directory if rollback else origin)
            if not rollback:
                _write_units(host, servers)
            _restart(host, target_flags, timeout_s)
        except InstallError as error:
            if origin == directory:
                raise
            host.progress(f"the {'rollback' if rollback else 'upgrade'} failed; going back to {before}")
            try:
                _revert(host, servers, journal, timeout_s)
            except InstallError as second:
                raise InstallError(f"{error}\nThe rollback to {before} failed too: {second}") from None
            raise InstallError(f"{error}\nThis host was rolled back, and runs {before} again") from None
        saved.forget_system_files(host, directory)
        host.remove(layout.upgrade_journal)
    if not rollback:
        release.remove_unused(host)
    name = next(iter(servers.values())).get("--name")
    return {"name": name, "version": after.version, "release": after.id, "previousRelease": before.id}


def _restore_links(host: Host, journal: Journal) -> None:
    releases = host.layout.releases
    release.activate(host, releases / journal.origin, releases / journal.previous if journal.previous else None)
    if not journal.previous:
        host.remove(host.layout.previous)


def _revert(host: Host, servers: dict[str, Flags], journal: Journal, timeout_s: float) -> None:
    _restore_links(host, journal)
    origin = host.layout.releases / journal.origin
    if journal.is_rollback:  # after an interrupted upgrade, flags that were changed since then stay
        servers = saved.flags_for(origin, servers)
    saved.restore(host, origin, servers)
    _restart(host, servers, timeout_s)
    saved.forget_system_files(host, origin)
    host.remove(host.layout.upgrade_journal)
    if not journal.is_rollback:
        release.remove_unused(host)


def _write_units(host: Host, servers: dict[str, Flags]) -> None:
    system.update(host, runs_pods=AGENT in servers)
    if MEMBER in servers:
        firewall.warn_about_closed_ports(host, member.address_of(servers[MEMBER]), member.ports(servers[MEMBER]))
        if external_ip := canonical(servers.get(AGENT, Flags()).get("--node-external-ip")):
            member.issue_certificate(host, servers[MEMBER], [external_ip])
        member.write_unit(host, servers[MEMBER])
    if AGENT in servers:
        agent.write_unit(host, servers[AGENT])
        if (
            servers[AGENT].get("--cgroup-parent") == units.PODS_CGROUP
        ):  # takes effect at the next boot, because restarting this unit would kill all pods
            host.write(host.layout.unit(PODS), units.pods(units.PODS_CGROUP))


def _restart(host: Host, servers: dict[str, Flags], timeout_s: float) -> None:
    if MEMBER in servers:
        member.apply(host, servers[MEMBER], timeout_s)
    if AGENT in servers:
        agent.apply(host, servers[AGENT], timeout_s)
        host.progress(f"node {servers[AGENT].get('--name')} is Ready")


@contextmanager
def _only_control_host(host: Host, flags: Flags | None, timeout_s: float) -> Iterator[None]:
    """Hold a Lease, so that two members never restart together. A member that is not ready needs no Lease."""
    if flags is None:
        yield
        return
    name = flags.get("--name")
    if not member.readiness_problem(host, flags):
        with member.connect(host, [member.grpc_address(flags)]) as client:
            if unhealthy := set(unhealthy_voters(member.read_members(host, client))) - {name}:
                raise InstallError(
                    f"nothing was changed, because the member {min(unhealthy)} is unhealthy: see `steer cluster members`"
                )
            services.wait(lambda: _acquire(client, name, duration_s=round(4 * timeout_s)), timeout_s)
    try:
        yield
    finally:
        _release_lease(host, flags)


def _release_lease(host: Host, flags: Flags) -> None:
    """Delete the upgrade Lease if this host holds it, even if an interrupted run acquired it."""
    with member.connect(host, [member.grpc_address(flags)]) as client:
        try:
            if client.get(Lease, LEASE, LEASE_NAMESPACE).spec.holder_identity == flags.get("--name"):
                client.delete(Lease, LEASE, LEASE_NAMESPACE)
        except ApiError as error:
            if error.reason != "NotFound":
                host.warn(
                    f"cannot release the Lease {LEASE} ({error}): upgrades of other control hosts may wait until it "
                    "expires, or until you repeat this command"
                )


def _acquire(client: Client, name: str, duration_s: int) -> str:
    """Acquire the Lease and return "", or return a message that names its holder.

    Raises ApiError if another host takes it at the same time.
    """
    now = SystemClock().now()
    metadata = {"name": LEASE, "namespace": LEASE_NAMESPACE}
    spec = {"holderIdentity": name, "leaseDurationSeconds": duration_s, "renewTime": f"{now:%Y-%m-%dT%H:%M:%S.%fZ}"}
    document = {"apiVersion": Lease.API_VERSION, "kind": Lease.KIND, "metadata": metadata, "spec": spec}
    try:
        lease = client.get(Lease, LEASE, LEASE_NAMESPACE)
    except ApiError as error:
        if error.reason != "NotFound":
            raise
        client.create(document)
        return ""
    age_s = (now - parse_time(lease.spec.renew_time or rfc3339(now))).total_seconds()
    if lease.spec.holder_identity != name and age_s < (lease.spec.lease_duration_seconds or 0):
        return (
            f"{lease.spec.holder_identity} is being upgraded. If that upgrade was interrupted, repeat it, or run "
            f"`steer delete lease {LEASE} -n {LEASE_NAMESPACE}`"
        )
    metadata["resourceVersion"] = lease.metadata.resource_version
    client.update(document)
    return ""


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


def _run_script(login: Sequence[str], name: str, script: str, stdin: Path | None, *, shows_steps: bool) -> str | None:
    """Return the output of a script on a host, or None if it fails.

    Its standard error is printed as it arrives with `shows_steps`, and otherwise after a failure.
    """
    command = [*login, shlex.join(["sh", "-ec", sshcommand.marked(script)])]
    held: list[str] = []
    show = partial(click.echo, err=True)
    report = show if shows_steps else held.append
    with (stdin or Path("/dev/null")).open("rb") as source, tempfile.TemporaryFile("w+", errors="replace") as output:
        with subprocess.Popen(command, stdin=source, stdout=output, stderr=subprocess.PIPE, errors="replace") as ssh:
            for line in ssh.stderr or ():
                report(f"{name}: {printable(line.rstrip())}")
        if ssh.returncode != 0:
            for line in held:
                show(line)
            return None
        output.seek(0)
        return sshcommand.own_output(output.read())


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
        output = _run_script(sshcommand.for_host(ssh, name, hosts[name]), name, script, stdin, shows_steps=shows_steps)
        if output is None:
            finished = ", ".join(result["name"] for result in results) or "none"
            raise InstallError(
                f"{name} failed: see its messages above. The remaining hosts were not changed. Finished hosts: {finished}"
            )
        return output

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
