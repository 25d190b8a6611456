"""Saves the units and settings that a release ran with, and restores them when the host is rolled back to it.

The copy is in the release's directory, so it is deleted with the release. Keys, certificates and the file `first-start`
are not restored, because they describe the cluster as it is now.
"""

from __future__ import annotations

from pathlib import Path
from typing import Final

import msgspec

from installer import agent, member, units
from installer.flags import Flags
from installer.host import Host, InstallError
from installer.settings import Settings
from installer.units import AGENT, MEMBER, PODS

SAVED_FILE: Final = "host-configuration.json"
# With earlier values of these flags, a host could lose its cluster, or pod traffic would be sent unencrypted.
KEPT_FLAGS: Final = frozenset(
    (
        *("--server", "--ca-hash", "--api-address", "--encrypt-pod-traffic"),
        *("--store", "--store-ca", "--store-cert", "--store-key"),
    )
)


class Configuration(msgspec.Struct, frozen=True):
    """The text of each unit, and a member's settings for joining hosts."""

    units: dict[str, str] = {}
    settings: Settings | None = None

    def flags(self, unit: str) -> Flags | None:
        command = units.command_of(self.units.get(unit, ""))
        return command[1] if command else None


def save(host: Host, directory: Path) -> None:
    """Call it before the host leaves the release in `directory`."""
    paths = {unit: host.layout.unit(unit) for unit in (MEMBER, AGENT, PODS)}
    texts = {unit: path.read_text() for unit, path in paths.items() if path.exists()}
    host.write(directory / SAVED_FILE, msgspec.json.encode(Configuration(texts, Settings.read(host))), mode=0o600)


def _saved(directory: Path) -> Configuration:
    """Empty if the installer of an earlier release made the upgrade. Raises InstallError."""
    path = directory / SAVED_FILE
    try:
        return msgspec.json.decode(path.read_bytes(), type=Configuration) if path.exists() else Configuration()
    except msgspec.MsgspecError as error:
        raise InstallError(f"cannot read {path}: {error}. Delete it to roll back with the current flags") from None


def flags_for(directory: Path, servers: dict[str, Flags]) -> dict[str, Flags]:
    """The servers' flags after a rollback to a release. A server that was added since then keeps its flags."""
    saved, restored = _saved(directory), {}
    for unit, current in servers.items():
        earlier = saved.flags(unit) or current
        kept = KEPT_FLAGS.intersection(_differences(earlier, current))
        restored[unit] = earlier.without(kept) + current.without(current.names - kept)
    return restored


def _differences(first: Flags, second: Flags) -> list[str]:
    return sorted(name for name in first.names | second.names if first.values(name) != second.values(name))


def restore(host: Host, directory: Path, servers: dict[str, Flags]) -> None:
    """Write a release's units and settings. `servers` is the result of `flags_for`."""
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
    """Name the flags that differ from those of the release in `origin`. Their values may be secrets."""
    for unit, flags in servers.items():
        if names := _differences(_saved(origin).flags(unit) or flags, flags):
            host.warn(
                f"{unit} has its flags from before the upgrade again, which undoes your changes to {', '.join(names)}. "
                f"The newer values are in {origin / SAVED_FILE}"
            )
