"""Saves the units, settings and system files that a release ran with, and restores them in a rollback.

The copy is in the release's directory, so it is deleted with the release. Keys, certificates and the file `first-start`
are not restored, because they describe the cluster as it is now.

The flags that connect a host to its cluster, and the members' security flags, keep their current values (`KEPT_FLAGS`).
The restored files for the kernel, chrony and the network managers apply from the next boot.

A warning names every flag that changes. After an upgrade that stopped halfway, hosts with different Python versions or
architectures must be rolled back one by one.
"""

from __future__ import annotations

from pathlib import Path
from typing import Final, TypeVar

import msgspec

from steersman_common import strictpath
from steersman_installer import agent, member, system, units
from steersman_installer.flags import Flags
from steersman_installer.host import Host, InstallError
from steersman_installer.settings import Settings
from steersman_installer.units import AGENT, MEMBER, PODS

SAVED_FILE: Final = "host-configuration.json"
SAVED_SYSTEM_FILES: Final = "system-files.json"
# Prefixes of the flags that a rollback does not revert. With their earlier values, a host could lose its cluster, or
# the cluster would be less secure.
KEPT_FLAGS: Final = (
    "--server",
    "--ca-hash",
    "--api-address",
    "--store",
    "--address",
    "--raft-listen",
    "--advertise-grpc",
    "--profile",
    "--encrypt",
    "--audit-",
    "--admission-",
    "--pod-network-allowed-sources",
    "--oidc-",
    "--token-auth-file",
    "--service-account-issuer",
    "--api-audience",
)
T = TypeVar("T")


class Configuration(msgspec.Struct, frozen=True):
    """The text of each unit, and a member's settings for joining hosts."""

    units: dict[str, str] = {}
    settings: Settings | None = None

    def flags(self, unit: str) -> Flags | None:
        command = units.command_of(self.units.get(unit, ""))
        return command[1] if command else None


def save(host: Host, directory: Path) -> None:
    """Save the host's configuration in a release's `directory`. Call this before switching away from that release."""
    paths = {unit: host.layout.unit(unit) for unit in (MEMBER, AGENT, PODS)}
    texts = {unit: path.read_text() for unit, path in paths.items() if strictpath.exists(path)}
    host.write(directory / SAVED_FILE, msgspec.json.encode(Configuration(texts, Settings.read(host))), mode=0o600)
    save_system_files(host, directory)


def save_system_files(host: Host, directory: Path) -> None:
    """Save the system files, unless a copy exists.

    The first copy is kept until `forget_system_files`, because a playbook changes the files before it switches the
    release.
    """
    if not strictpath.exists(directory / SAVED_SYSTEM_FILES):
        contents = {str(path): path.read_bytes() if strictpath.exists(path) else None for path in system.files(host)}
        host.write(directory / SAVED_SYSTEM_FILES, msgspec.json.encode(contents), mode=0o600)


def forget_system_files(host: Host, directory: Path) -> None:
    """Delete the saved system files. Call this when the release in `directory` is in use again."""
    host.remove(directory / SAVED_SYSTEM_FILES)


def _read(path: Path, content_type: type[T]) -> T:
    """Read a saved file. The result is empty if it does not exist. Raises InstallError."""
    try:
        return msgspec.json.decode(path.read_bytes() if strictpath.exists(path) else b"{}", type=content_type)
    except msgspec.MsgspecError as error:
        raise InstallError(f"cannot read {path}: {error}. Delete it to roll back with the current settings") from None


def _saved(directory: Path) -> Configuration:
    return _read(directory / SAVED_FILE, Configuration)


def flags_for(directory: Path, servers: dict[str, Flags]) -> dict[str, Flags]:
    """The servers' flags after a rollback to a release. A server that was added since then keeps its flags."""
    saved, restored = _saved(directory), {}
    for unit, current in servers.items():
        earlier = units.at_address(saved.flags(unit) or current, units.own_address(current))
        kept = {name for name in _differences(earlier, current) if name.startswith(KEPT_FLAGS)}
        restored[unit] = earlier.without(kept) + current.without(current.names - kept)
    return restored


def _differences(first: Flags, second: Flags) -> list[str]:
    names = {name for name in first.names | second.names if first.values(name) != second.values(name)}
    # The default of --advertise-grpc depends on --raft-listen.
    only_advertised = names & {"--advertise-grpc", "--raft-listen"} == {"--advertise-grpc"}
    if only_advertised and member.grpc_address(first) == member.grpc_address(second):
        names.remove("--advertise-grpc")  # the playbooks of version 0.2.0 passed its default, and later ones omit it
    return sorted(names)


def restore(host: Host, directory: Path, servers: dict[str, Flags]) -> None:
    """Write a release's units, settings and system files. `servers` is the result of `flags_for`."""
    for name, content in _read(directory / SAVED_SYSTEM_FILES, dict[str, bytes | None]).items():
        if content is None:
            host.remove(Path(name))
        elif strictpath.is_dir(Path(name).parent):
            host.write(Path(name), content)
    saved = _saved(directory)
    for unit, flags in servers.items():
        if saved.flags(unit) == flags:
            host.write(host.layout.unit(unit), saved.units[unit], restart=[unit])
        else:
            (member.write_unit if unit == MEMBER else agent.write_unit)(host, flags)
    if AGENT in servers and PODS in saved.units:
        host.write(host.layout.unit(PODS), saved.units[PODS])
    if MEMBER in servers and MEMBER in saved.units and (current := Settings.read(host)):
        node_flags = Flags.parse(saved.settings.node_flags) if saved.settings else servers.get(AGENT, Flags())
        Settings.of(current.cluster, servers[MEMBER], node_flags, current.tls_sans).write(host, member.USER)


def report_changes(host: Host, origin: Path, servers: dict[str, Flags]) -> None:
    """Warn about the flags that differ from the release in `origin`. Values are omitted because they may be secrets."""
    for unit, flags in servers.items():
        if names := _differences(_saved(origin).flags(unit) or flags, flags):
            host.warn(
                f"{unit} gets back its flags from before the upgrade, which undoes your changes to {', '.join(names)}. "
                f"The newer values are in {origin / SAVED_FILE}"
            )
