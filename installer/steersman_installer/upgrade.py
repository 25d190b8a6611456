"""Switches this host to another release, and switches back if it does not recover.

The new release's installer rewrites the systemd units, and keeps their flags. A rollback restores the earlier units
instead. It restores them before it switches the release, so that a reboot in between never starts an older server with
newer flags.

A journal keeps the host's earlier state until the switch has succeeded or has been reverted. After a rollback, the
links `current` and `previous` name the same release. Repeating the rollback therefore changes nothing, even though the
older release's installer runs it.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any

import msgspec

from steersman import Client
from steersman.clock import SystemClock, parse_time, rfc3339
from steersman.errors import ApiError
from steersman.types import Lease
from steersman_common import strictpath
from steersman_common.cluster.voters import unhealthy_voters
from steersman_common.network.ipfamilies import canonical
from steersman_installer import agent, firewall, member, packing, release, services, system, units, upgradeorder
from steersman_installer import rollback as saved
from steersman_installer.flags import Flags
from steersman_installer.host import Host, InstallError
from steersman_installer.packing import Release
from steersman_installer.units import AGENT, MEMBER, PODS

LEASE, LEASE_NAMESPACE = "steersman-upgrade", "kube-system"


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
